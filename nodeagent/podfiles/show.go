package podfiles

import (
	"errors"
	"fmt"
	"os"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Show calls mount, which mounts a PersistentVolume on the pod's directory for it, unless
// something is mounted there, and says how containers get it.
func Show(v *kind.Volume, mount func() error) (kind.Place, error) {
	mounted, err := mounts.Is(v.Dir)
	if err == nil && !mounted {
		err = mount()
	}
	if err != nil {
		return kind.Place{}, err
	}
	// By its mount options it may be read-only: runc 1.2 clears what is not said to it.
	return kind.Place{Path: v.Dir, ReadOnly: mounts.ReadOnly(v.Dir)}, nil
}

// Bind mounts the directory or file at path on the pod's directory for a
// PersistentVolume, as the pod's mountPropagation and the volume's mountOptions say.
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
