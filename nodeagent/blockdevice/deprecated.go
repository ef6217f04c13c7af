package blockdevice

import "context"

// Alone is the former name of Lock.
//
// Deprecated: Use [Lock].
func Alone(device string) (done func()) { return Lock(device) }

// Show is the former name of MountWithOwnership.
//
// Deprecated: Use [MountWithOwnership].
func Show(ctx context.Context, s Spec, dir string, setOwnership func(path string) error) error {
	return MountWithOwnership(ctx, s, dir, setOwnership)
}
