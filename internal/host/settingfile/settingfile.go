// Package settingfile reads the files that the site's settings name. Its errors name the setting and not the path, which
// in controld is that of the peer's own copy.
package settingfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// Read reads the file of a setting.
func Read(setting, path string) ([]byte, error) {
	content, err := inputlimit.File.ReadFile(path)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", setting, err)
	}
	return content, nil
}

// ReadSecret reads a secret from a file that others may not read, without the white space around it.
func ReadSecret(setting, path string) (string, error) {
	content, err := Read(setting, path)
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
