package node

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// Child processes do all I/O on a volume's device and file system. While Ceph is unavailable, that I/O waits in the kernel
// and cannot be killed, so a thread of noded would keep noded from restarting.
var (
	dd        = hosttool.Tool{Name: "dd", Package: "coreutils"}
	rmdir     = hosttool.Tool{Name: "rmdir", Package: "coreutils"}
	resize2fs = hosttool.Tool{Name: "resize2fs", Package: "e2fsprogs", Leave: true}
	xfsGrow   = hosttool.Tool{Name: "xfs_growfs", Package: "xfsprogs", Leave: true}
)

// deviceSize returns the bytes of a block device.
func deviceSize(device string) (int64, error) {
	sectors, err := strconv.ParseInt(readAttribute("/sys/class/block", filepath.Base(device), "size"), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read the size of %s: %w", device, err)
	}
	return sectors * 512, nil
}

// readStart returns the first blankBytes of a device of the given size.
func readStart(ctx context.Context, device string, size int64) (string, error) {
	start, err := dd.Run(ctx, "if="+device, "bs="+strconv.Itoa(blankBytes), "count=1", "iflag=fullblock", "status=none")
	if hosttool.Code(err) > 0 { // The error would quote the volume's data.
		return "", fmt.Errorf("read %s: dd has failed: see `journalctl -k`", device)
	}
	if err != nil {
		return "", fmt.Errorf("read %s: %w", device, err)
	}
	if int64(len(start)) < min(blankBytes, size) {
		return "", fmt.Errorf("read %s: got only %d bytes", device, len(start))
	}
	return start, nil
}

func readState(ctx context.Context, device string, size int64) (filesystem.State, error) {
	start, err := readStart(ctx, device, size)
	if err != nil {
		return filesystem.State{}, err
	}
	return filesystem.ReadState(strings.NewReader(start))
}

// growMounted makes the file system at target fill its device, which has the given size.
func growMounted(ctx context.Context, device, target string, size int64) error {
	state, err := readState(ctx, device, size)
	if err != nil || size-state.Size < 1<<20 {
		return err
	}
	if err := filesystem.CanGrow(state.FSType); err != nil {
		return err
	}
	switch state.FSType {
	case "ext4":
		_, err = resize2fs.Run(ctx, device)
	case "xfs":
		_, err = xfsGrow.Run(ctx, "-d", target)
	default:
		err = fmt.Errorf("%s has no ext4 or xfs file system", device)
	}
	if err != nil {
		return fmt.Errorf("grow the file system: %w", err)
	}
	return nil
}
