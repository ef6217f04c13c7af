package usage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// remoteFSTypes lists the file system types that depend on a server or another process, and so may hang.
var remoteFSTypes = []string{"nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "fuse", "glusterfs", "lustre", "afs"}

// Space returns the capacity and usage of the file system that is mounted on path. It queries a remote file system in a
// child process, which is killed when ctx is cancelled.
func Space(ctx context.Context, path string) (kind.Space, error) {
	typ, err := fsType(path)
	if err != nil {
		return kind.Space{}, err
	}
	return space(ctx, path, slices.Contains(remoteFSTypes, typ))
}

// LocalSpace is like Space, for a path that is known to be on a local file system. It does not read the mount table.
func LocalSpace(ctx context.Context, path string) (kind.Space, error) { return space(ctx, path, false) }

func space(ctx context.Context, path string, remote bool) (kind.Space, error) {
	var size, blocks, free, available, inodes, inodesFree int64
	if remote {
		out, err := hosttool.Tool{Name: "stat", Package: "coreutils"}.Run(ctx, "--file-system", "--format=%S %b %f %a %c %d", path)
		if err == nil {
			_, err = fmt.Sscan(out, &size, &blocks, &free, &available, &inodes, &inodesFree)
		}
		if err != nil {
			return kind.Space{}, fmt.Errorf("get the file system usage of %s: %w", path, err)
		}
	} else {
		var st unix.Statfs_t
		if err := unix.Statfs(path, &st); err != nil {
			return kind.Space{}, fmt.Errorf("get the file system usage of %s: %w", path, err)
		}
		size, blocks, free, available, inodes, inodesFree = st.Frsize, int64(st.Blocks), int64(st.Bfree), int64(st.Bavail), int64(st.Files), int64(st.Ffree)
	}
	return kind.Space{
		Capacity: blocks * size, Available: available * size, Used: (blocks - free) * size,
		Inodes: inodes, InodesFree: inodesFree, InodesUsed: inodes - inodesFree,
	}, nil
}

// fsType returns the type of the topmost mount on path, or "" if path is not a mount point.
func fsType(path string) (string, error) {
	all, err := mounts.Table(path)
	typ := ""
	for _, m := range all {
		if len(m.Mountpoint) <= len(path) { // skip submounts
			typ, _, _ = strings.Cut(m.FSType, ".")
		}
	}
	return typ, err
}
