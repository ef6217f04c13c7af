package blockdevice

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// Grow resizes the file system that is mounted on dir to fill its device.
func Grow(ctx context.Context, device, dir string) error {
	fsType, err := Content(ctx, device)
	if err != nil {
		return err
	}
	switch fsType {
	case "ext4", "ext3", "ext2":
		_, err = hosttool.Tool{Name: "resize2fs", Package: "e2fsprogs"}.Run(ctx, device)
	case "xfs":
		_, err = hosttool.Tool{Name: "xfs_growfs", Package: "xfsprogs"}.Run(ctx, dir)
	case "btrfs":
		_, err = hosttool.Tool{Name: "btrfs", Package: "btrfs-progs"}.Run(ctx, "filesystem", "resize", "max", dir)
	default:
		err = fmt.Errorf("noded cannot resize %s", fsType)
	}
	if err != nil {
		return fmt.Errorf("resize the file system on %s: %w", device, err)
	}
	return nil
}
