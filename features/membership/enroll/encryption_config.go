package enroll

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	// defaultEncryptionConfigPath is the default path of a restored EncryptionConfiguration.
	defaultEncryptionConfigPath = "/etc/controld/encryption.yaml"
	// drillComment marks the file and the setting that a test restore has written.
	drillComment = "# From a test restore. `controld reset` removes this."
)

func encryptionConfigPath(c peer.Config) string {
	return cmp.Or(c.EncryptionConfig, defaultEncryptionConfigPath)
}

// installEncryptionConfig makes this host use an EncryptionConfiguration, which may be empty. It never overwrites
// existing keys.
func (o *RestoreOptions) installEncryptionConfig(config []byte, printf func(string, ...any)) error {
	if len(config) == 0 {
		return nil
	}
	path := encryptionConfigPath(o.Config)
	setting, config := markIfDrill(o.Alone, path, config)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := writeSecretFile(path, config); err != nil {
			return err
		}
		printf("The keys for encryption at rest were written to %s.\n", path)
	} else if err != nil {
		return fmt.Errorf("read the encryption configuration: %w", err)
	}
	if o.Config.EncryptionConfig != "" {
		return nil
	}
	if err := setConfigKey(o.ConfigPath, "encryptionConfig", setting); err != nil {
		return err
	}
	printf("Set encryptionConfig in %s to that file.\n", o.ConfigPath)
	return nil
}

// markIfDrill returns the value of the setting and the content of the file, with drillComment only in a test restore.
func markIfDrill(drill bool, path string, config []byte) (setting string, content []byte) {
	header := []byte(drillComment + "\n")
	if config = bytes.TrimPrefix(config, header); drill {
		return path + " " + drillComment, append(header, config...)
	}
	return path, config
}

// resetEncryptionConfig removes the keys and the setting that a test restore has written, and names keys that it keeps.
func resetEncryptionConfig(c peer.Config, configPath string, out io.Writer) error {
	path := encryptionConfigPath(c)
	settings, _ := inputlimit.File.ReadFile(configPath) // The file is optional.
	if line := []byte("encryptionConfig: " + path + " " + drillComment); bytes.Contains(settings, line) {
		if err := atomicfile.Replace(configPath, bytes.NewReader(bytes.Replace(settings, line, []byte(`#encryptionConfig: ""`), 1))); err != nil {
			return err
		}
	}
	switch keys, err := inputlimit.File.ReadFile(path); {
	case errors.Is(err, fs.ErrNotExist):
	case bytes.HasPrefix(keys, []byte(drillComment)):
		_, _ = fmt.Fprintf(out, "removing %s, which the test restore wrote\n", path)
		return os.Remove(path)
	default:
		_, _ = fmt.Fprintf(out, "the keys for encryption at rest are kept in %s; delete them when nobody needs them\n", path)
	}
	return nil
}
