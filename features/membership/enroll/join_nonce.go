package enroll

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// joinNonceFile is the path of the random secret by which a cluster recognizes the host that has used a single-use token.
// The file exists from before the token is used until the join is complete, so a join can resume after any interruption.
type joinNonceFile string

func (o JoinOptions) nonceFile() joinNonceFile {
	return joinNonceFile(filepath.Join(o.Config.StateDir, "join-nonce"))
}

// read returns "" if no join is unfinished. It does so too for a preflight check that is not run as root.
func (f joinNonceFile) read() (string, error) {
	nonce, err := os.ReadFile(string(f))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return "", fmt.Errorf("read the nonce of the unfinished join: %w", err)
	}
	return strings.TrimSpace(string(nonce)), nil
}

// ensure returns the nonce, and creates it if there is none.
func (f joinNonceFile) ensure() (string, error) {
	if nonce, err := f.read(); err != nil || nonce != "" {
		return nonce, err
	}
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o700); err != nil {
		return "", fmt.Errorf("create the state directory: %w", err)
	}
	nonce := rand.Text()
	return nonce, atomicfile.Write(string(f), strings.NewReader(nonce), 0o600)
}

func (f joinNonceFile) remove() error {
	if err := os.Remove(string(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the nonce of the finished join: %w", err)
	}
	return nil
}
