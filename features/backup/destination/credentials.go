package destination

import (
	"fmt"
	"os"
	"strings"
	"unicode"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// readSecret reads a secret from a file that others may not read.
func readSecret(what, path string) (string, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", what, err)
	}
	if fi.Mode().Perm()&0o007 != 0 {
		return "", fmt.Errorf("%s: %s is world-readable: chmod o= it", what, path)
	}
	b, err := inputlimit.File.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", what, err)
	}
	s := strings.TrimSpace(string(textfile.Normalize(b)))
	if s == "" {
		return "", fmt.Errorf("%s: %s is empty", what, path)
	}
	return s, nil
}

// readKey refuses a file that has more than the key, such as the credentials file of the AWS tools.
func readKey(setting, path string) (string, error) {
	key, err := readSecret(setting, path)
	if err != nil {
		return "", err
	}
	if strings.ContainsFunc(key, unicode.IsControl) || strings.HasPrefix(strings.ToLower(key), "aws_") {
		return "", fmt.Errorf("%s: %s must hold only the key, on one line: from an AWS credentials file, "+
			"put the value of aws_access_key_id into accessKeyFile, and that of aws_secret_access_key into secretKeyFile", setting, path)
	}
	return key, nil
}
