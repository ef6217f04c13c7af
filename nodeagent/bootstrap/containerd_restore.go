package bootstrap

import (
	"bytes"
	"errors"
	"io/fs"
	"os"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// ContainerdConfigFile is containerd's configuration file.
const ContainerdConfigFile = "/etc/containerd/config.toml"

// JoinWritesContainerdConfig reports whether Join writes the file at path, which it does unless the operator has
// customized it.
func JoinWritesContainerdConfig(path string) bool {
	content, err := os.ReadFile(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return bytes.HasPrefix(content, []byte(configMark)) || len(bytes.TrimSpace(content)) == 0 || packageDefault(path, content)
}

// RestoreContainerdConfig undoes Join's change to the file at path: it moves the backup into place, or removes the file
// if there was none before. It leaves an operator's file alone, and returns "" then. Otherwise containerd needs a restart,
// and saved is the path of a copy of the replaced file, which the operator may have edited.
func RestoreContainerdConfig(path string) (saved string, err error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil || !bytes.HasPrefix(content, []byte(configMark)) {
		return "", err
	}
	saved = path + ".tripod-removed"
	if err := pki.WriteFile(saved, content, 0o600); err != nil {
		return "", err
	}
	if err = os.Rename(path+".tripod-backup", path); errors.Is(err, fs.ErrNotExist) {
		err = os.Remove(path)
	}
	return saved, err
}
