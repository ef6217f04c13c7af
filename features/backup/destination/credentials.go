package destination

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"unicode"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// readFile reads the file of a setting. Its errors name the setting and not the path, which in controld is that of the
// peer's own copy.
func readFile(setting, path string) ([]byte, error) {
	content, err := inputlimit.File.ReadFile(path)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", setting, err)
	}
	return content, nil
}

// readSecret reads a secret from a file that others may not read.
func readSecret(setting, path string) (string, error) {
	content, err := readFile(setting, path)
	if err != nil {
		return "", err
	}
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o007 != 0 { // Only the path shows which copy to correct.
		return "", fmt.Errorf("%s is world-readable: run `chmod o= %s`", setting, path)
	}
	secret := strings.TrimSpace(string(textfile.Normalize(content)))
	if secret == "" {
		return "", fmt.Errorf("%s is empty", setting)
	}
	return secret, nil
}

// readKey refuses a file that has more than the key, such as the credentials file of the AWS tools.
func readKey(setting, path string) (string, error) {
	key, err := readSecret(setting, path)
	if err != nil {
		return "", err
	}
	if strings.ContainsFunc(key, unicode.IsControl) || strings.HasPrefix(strings.ToLower(key), "aws_") {
		return "", fmt.Errorf("%s must hold only the key, on one line: from an AWS credentials file, "+
			"put the value of aws_access_key_id into accessKeyFile, and that of aws_secret_access_key into secretKeyFile", setting)
	}
	return key, nil
}
