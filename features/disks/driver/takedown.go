package driver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
)

// stagingRoot is the directory where this driver's volumes are staged, following kubelet's layout.
const stagingRoot = "/var/lib/kubelet/plugins/kubernetes.io/csi/" + disks.Driver

// TakeDown removes every mount of every volume that is staged on this host. The pods and noded must already be stopped.
func TakeDown() error { return unmountStagedVolumes(stagingRoot) }

func unmountStagedVolumes(stagingRoot string) error {
	real, err := filepath.EvalSymlinks(stagingRoot)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return fmt.Errorf("read the mount table: %w", err)
	}
	type disk struct {
		major, minor int
		source       string
	}
	ours := map[disk]bool{}
	for _, m := range all {
		if strings.HasPrefix(m.Mountpoint, real+"/") {
			ours[disk{m.Major, m.Minor, m.Source}] = true
		}
	}
	var errs []error
	for _, m := range slices.Backward(all) {
		if !ours[disk{m.Major, m.Minor, m.Source}] {
			continue
		}
		// Mount propagation may have removed this mount together with an earlier one.
		if err := unix.Unmount(m.Mountpoint, unix.UMOUNT_NOFOLLOW); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
			errs = append(errs, fmt.Errorf("unmount %s: %w", m.Mountpoint, err))
		}
	}
	return errors.Join(errs...)
}
