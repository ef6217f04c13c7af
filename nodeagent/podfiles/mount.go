package podfiles

import (
	"errors"
	"fmt"
	"os"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// EnsureMounted calls mount, which must mount a PersistentVolume on v.Dir, unless v.Dir is already a mount point. It
// returns the volume's location.
func EnsureMounted(v *kind.Volume, mount func() error) (kind.Location, error) {
	mounted, err := mounts.Is(v.Dir)
	if err == nil && !mounted {
		err = mount()
	}
	if err != nil {
		return kind.Location{}, err
	}
	// The mount options may have made the volume read-only. Report that, because runc 1.2 clears flags that are not
	// passed to it.
	return kind.Location{Path: v.Dir, ReadOnly: mounts.ReadOnly(v.Dir)}, nil
}

// Bind bind-mounts path on v.Dir, applying the pod's mountPropagation and the PersistentVolume's mountOptions.
func Bind(v *kind.Volume, path string) error {
	if err := os.MkdirAll(v.Dir, 0o750); err != nil {
		return err
	}
	if err := mounts.Bind(path, v.Dir, v.Bidirectional()); err != nil {
		return fmt.Errorf("bind %s: %w", path, err)
	}
	if err := mounts.Restrict(v.Dir, kind.MountOptions(v.PV)); err != nil {
		return errors.Join(err, mounts.Remove(v.Dir))
	}
	return nil
}
