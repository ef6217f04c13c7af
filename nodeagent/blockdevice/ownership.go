package blockdevice

import (
	"context"
	"os"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// MountWithOwnership is like Mount, but creates dir, and first calls setOwnership with the file system mounted on a
// temporary path. Applying an fsGroup can take minutes. A mounted dir therefore proves, even after a crash, that it has
// finished. Otherwise the next call resumes.
func MountWithOwnership(ctx context.Context, s Spec, dir string, setOwnership func(path string) error) error {
	path := dir + ".new"
	mounted, err := mounts.Is(path)
	if err != nil {
		return err
	}
	for _, d := range []string{path, dir} {
		if err := os.MkdirAll(d, 0o750); err != nil {
			return err
		}
	}
	if !mounted {
		if err := Mount(ctx, s, path); err != nil {
			return err
		}
	}
	if err := setOwnership(path); err != nil {
		return err
	}
	if err := mounts.Bind(path, dir, false); err != nil {
		return err
	}
	return mounts.Remove(path)
}
