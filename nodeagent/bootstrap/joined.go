package bootstrap

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// Joined is a marker file, stored outside the state directory, that records that this host is a node. Without it, a
// state directory whose disk is not mounted would look like that of a host that never joined. The first release did not
// write the marker, so noded also writes it at startup.
type Joined struct {
	Format   int    `json:"format"` // 1
	Node     string `json:"node"`
	StateDir string `json:"stateDir"`
}

// joinMarkerFile is the name of the marker file in the directory of noded.yaml.
const joinMarkerFile = "joined.json"

func readJoinMarker(dir string) (j Joined, ok bool) {
	b, err := os.ReadFile(filepath.Join(dir, joinMarkerFile))
	return j, dir != "" && err == nil && json.Unmarshal(b, &j) == nil && j.Node != ""
}

// Save writes the marker to dir, the directory of noded.yaml, unless it is up to date.
func (j Joined) Save(dir string) error {
	j.Format = 1
	if existing, ok := readJoinMarker(dir); dir == "" || ok && existing == j {
		return nil
	}
	b, err := json.Marshal(j)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, joinMarkerFile), strings.NewReader(string(b)+"\n"), 0o644)
}

// ForgetJoined removes the marker when the host leaves its cluster.
func ForgetJoined(dir string) error {
	if err := os.Remove(filepath.Join(dir, joinMarkerFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// MissingStateError explains why the state directory root has no node certificate, for example because its disk is not
// mounted, and what to do. dir is the directory of noded.yaml.
func MissingStateError(root, dir string) error {
	if err := misplacedStateDirError(root, dir); err != nil {
		return err
	}
	return fmt.Errorf("this host has not joined a cluster: run `noded join TOKEN@HOST` (`controld token --role node` on a peer prints the argument). "+
		"If it is a node already, the disk that belongs in %s is not mounted: mount it", root)
}

// misplacedStateDirError returns an error if the missing node state appears to be elsewhere: behind a dangling symlink, in
// another directory or on an unmounted disk. It returns nil if there is no sign of earlier state.
func misplacedStateDirError(root, dir string) error {
	if err := checkNoDanglingSymlink(root); err != nil {
		return err
	}
	j, ok := readJoinMarker(dir)
	switch {
	case !ok:
		return nil
	case filepath.Clean(j.StateDir) != filepath.Clean(root):
		return fmt.Errorf("this host is node %s with its state in %s, but stateDir in noded.yaml is %s, which has no state: set it back, or move the state there", j.Node, j.StateDir, root)
	}
	return fmt.Errorf("this host is node %s, but its state is not in %s: mount the disk that has it, and noded continues automatically. "+
		"Only if the disk and its volumes are lost, join again with `noded join --force TOKEN@HOST`", j.Node, root)
}

// checkNoDanglingSymlink returns an error if the state directory is behind a dangling symlink.
func checkNoDanglingSymlink(root string) error {
	if link, to := findDanglingLink(root); link != "" {
		return fmt.Errorf("the state directory %s cannot be reached: %s is a link to %s, which does not exist: mount its disk, or create the directory if it never existed", root, link, to)
	}
	return nil
}

// findDanglingLink returns the dangling symlink in path and its target, or empty strings.
func findDanglingLink(path string) (link, to string) {
	for p := filepath.Clean(path); ; p = filepath.Dir(p) {
		i, err := os.Lstat(p)
		if err == nil && i.Mode()&fs.ModeSymlink != 0 {
			if _, err := os.Stat(p); errors.Is(err, fs.ErrNotExist) {
				to, _ = os.Readlink(p)
				return p, to
			}
		}
		if err == nil || p == filepath.Dir(p) {
			return "", ""
		}
	}
}
