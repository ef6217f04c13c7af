package enroll

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestReset_RemovesOnlyKeysOfTestRestore(t *testing.T) {
	for _, drill := range []bool{true, false} {
		configPath, keysPath := filepath.Join(t.TempDir(), "controld.yaml"), filepath.Join(t.TempDir(), "encryption.yaml")
		setting, keys := markIfDrill(drill, keysPath, []byte("keys"))
		must(t, os.WriteFile(keysPath, keys, 0o600), setConfigKey(configPath, "encryptionConfig", setting))
		var out strings.Builder
		must(t, resetEncryptionConfig(peer.Config{EncryptionConfig: keysPath}, configPath, &out))
		settings, err := os.ReadFile(configPath)
		must(t, err)
		if _, err := os.Stat(keysPath); (err != nil) != drill || strings.Contains(string(settings), keysPath) == drill || !strings.Contains(out.String(), keysPath) {
			t.Errorf("got %v, the settings %q and the output %q, want the file named, and removed=%t", err, settings, &out, drill)
		}
	}
}
