package peer

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
)

// WithOwnershipHint adds to a file permission error the command that fixes it. The daemon's user must own everything
// under stateDir, so the fix there is recursive. Elsewhere it covers only the one path.
func WithOwnershipHint(err error, stateDir string) error {
	var file *fs.PathError
	if !errors.Is(err, fs.ErrPermission) || !errors.As(err, &file) {
		return err
	}
	if rel, inside := strings.CutPrefix(file.Path, filepath.Clean(stateDir)); inside && strings.HasPrefix(rel, "/") {
		return fmt.Errorf("%w: the files there must belong to the user controld: run `chown -R controld: %s`", err, stateDir)
	}
	if file.Op == "mkdir" {
		return fmt.Errorf("%w: create it for the user controld: run `install -d -o controld -g controld %s`", err, file.Path)
	}
	return fmt.Errorf("%w: the user controld needs it: run `chown controld: %s`", err, file.Path)
}
