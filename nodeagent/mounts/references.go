package mounts

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// References returns the other mount points of the block device file system that is mounted on path, including bind
// mounts of its subdirectories. While any exists, unmounting path neither flushes the file system nor frees the device.
// The result is empty if nothing is mounted on path or the file system has no device, because unrelated mounts of one
// NFS export cannot be told apart.
func References(path string) ([]string, error) {
	real, err := resolveParentSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	var top *mountinfo.Info
	for _, m := range slices.Backward(all) {
		if m.Mountpoint == real {
			top = m
			break
		}
	}
	if top == nil || top.Major == 0 && top.FSType != "btrfs" { // Btrfs reports a device number of its own
		return nil, nil
	}
	var out []string
	for _, m := range all {
		if m.Major == top.Major && m.Minor == top.Minor && isWithinDir(m.Root, top.Root) && !isWithinDir(m.Mountpoint, real) {
			out = append(out, m.Mountpoint)
		}
	}
	return out, nil
}

func isWithinDir(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}
