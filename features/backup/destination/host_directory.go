package destination

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// OnSitePath stands for a host's copy of the on-site backups in a request. No configured directory has a relative path.
const OnSitePath = "on-site"

// recordSpareBytes replaces DiskSpace.SpareBytes for the objects that are not packs. They are small, and a prune must
// write some before it frees any space.
const recordSpareBytes = 256 << 20

// HostStore is a host's copy of the on-site backups.
type HostStore interface {
	sitebackup.ObjectStore
	// Space describes the disk of the copy, also before the copy exists.
	Space(context.Context) (sitebackup.DiskSpace, error)
}

// IsPack reports whether an object is one of restic's pack files, which hold nearly all the data.
func IsPack(name string) bool {
	parts := strings.Split(name, "/")
	return len(parts) > 3 && parts[0] == sitebackup.RepositoriesDir && parts[2] == "data"
}

// HostDirectory returns the copy in a daemon's state directory. It refuses an upload that would fill the disk.
func HostDirectory(host, stateDir string) HostStore {
	dir := filepath.Join(stateDir, sitebackup.OnSiteDir)
	return hostDirectory{ObjectStore: Directory(dir), host: host, dir: dir}
}

type hostDirectory struct {
	sitebackup.ObjectStore
	host, dir string
}

func (d hostDirectory) String() string { return d.dir + " on " + d.host }

func (d hostDirectory) Space(context.Context) (sitebackup.DiskSpace, error) {
	var stat syscall.Statfs_t
	err := syscall.Statfs(d.dir, &stat) // An operator may have mounted a disk there.
	if os.IsNotExist(err) {
		err = syscall.Statfs(filepath.Dir(d.dir), &stat)
	}
	if err != nil {
		return sitebackup.DiskSpace{}, fmt.Errorf("read the free space of %s: %w", d, err)
	}
	return sitebackup.DiskSpace{UsedBytes: int64(stat.Blocks-stat.Bfree) * stat.Bsize, AvailableBytes: int64(stat.Bavail) * stat.Bsize}, nil
}

func (d hostDirectory) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	space, err := d.Space(ctx)
	if err != nil {
		return err
	}
	spare := int64(recordSpareBytes)
	if IsPack(name) || size > recordSpareBytes/4 {
		spare = space.SpareBytes()
	}
	if space.AvailableBytes-size < spare {
		return fmt.Errorf("%w: backups leave %s free on the disk of %s", sitebackup.ErrFull, disks.Bytes(space.SpareBytes()), d)
	}
	if name == sitebackup.MarkerObject {
		if err := os.MkdirAll(d.dir, 0o700); err != nil {
			return err
		}
	}
	return d.ObjectStore.Put(ctx, name, r, size)
}

// RemoteHost returns the copy that another host serves. listener is hostapi.PeerAPI or hostapi.KubeletAPI.
func RemoteHost(host string, listener hostapi.Listener, target hostapi.Target) HostStore {
	routes := peerRoutes
	if listener == hostapi.KubeletAPI {
		routes = nodeRoutes
	}
	backend := remoteBackend{routes: routes, dir: OnSitePath, peer: func() (hostapi.Target, error) { return target, nil }}
	return remoteHost{ObjectStore: newStore("the backups on "+host, backend), backend: backend}
}

type remoteHost struct {
	sitebackup.ObjectStore
	backend remoteBackend
}

func (h remoteHost) Space(ctx context.Context) (sitebackup.DiskSpace, error) {
	return hostapi.Call(ctx, h.backend, h.backend.routes.space, hostapi.None{})
}
