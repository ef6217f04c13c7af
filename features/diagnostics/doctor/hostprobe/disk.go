// Package hostprobe checks a host's disks and network links for `controld doctor`. Both daemons use it, and it needs no
// privileges.
package hostprobe

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
)

const diskTimeout = 10 * time.Second

// runningDiskChecks lets runs share a check, so that a disk that hangs blocks only one thread.
var runningDiskChecks singleflight.Group

// Disks checks the free space and the fsync latency of the file systems that hold dirs. It ignores directories that do
// not exist, and returns after ten seconds even if a disk hangs.
func Disks(host string, maxLatency time.Duration, dirs ...string) []health.Result {
	names := strings.Join(dirs, ", ")
	done := runningDiskChecks.DoChan(names, func() (any, error) {
		check := func(dir string) []health.Result { return checkDisk(host, dir, maxLatency) }
		return slices.Concat(health.Map(onePerFileSystem(dirs), check)...), nil
	})
	select {
	case outcome := <-done:
		return slices.Clone(outcome.Val.([]health.Result))
	case <-time.After(diskTimeout):
		return []health.Result{
			health.CheckDiskSpace.Skip("a disk does not respond"),
			health.CheckDiskLatency.Found(health.Newf(health.DiskSlow, host, "test writes to %s did not finish within %v", names, diskTimeout).WithSubject(names)),
		}
	}
}

func onePerFileSystem(dirs []string) (unique []string) {
	seen := map[uint64]bool{}
	for _, dir := range dirs {
		var stat unix.Stat_t
		if err := unix.Stat(dir, &stat); !errors.Is(err, fs.ErrNotExist) && !seen[stat.Dev] {
			seen[stat.Dev], unique = true, append(unique, dir)
		}
	}
	return unique
}

func checkDisk(host, dir string, maxLatency time.Duration) []health.Result {
	space := preflight.DiskSpace(host, dir, 0, 0)
	if space.Status != health.StatusOK {
		return []health.Result{space, health.CheckDiskLatency.Skip("a file system is full or unusable")}
	}
	return []health.Result{space, preflight.FsyncLatency(health.CheckDiskLatency, host, dir, maxLatency)}
}
