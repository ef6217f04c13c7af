// Package hostprobe checks a host's disks and network links for `controld doctor`. Both daemons use it, and it needs no
// privileges.
package hostprobe

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/diagnostics/preflight"
)

const (
	diskTimeout = 10 * time.Second
	// A disk is slow only if this many measurements in a row say so, because one burst of writes is no fault.
	latencyAttempts = 3
	// A file system is full if it has less than both of these free.
	minFreeBytes, minFreePercent = 1 << 30, 5
	minFreeInodes                = 1000
)

// runningDiskChecks lets runs share a check, so that a disk that hangs blocks only one thread.
var runningDiskChecks singleflight.Group

// Disks checks the free space and the fsync latency of the file systems that hold dirs. It ignores directories that do
// not exist, and returns after ten seconds even if a disk hangs.
func Disks(host string, maxLatency time.Duration, dirs ...string) []doctor.Result {
	names := strings.Join(dirs, ", ")
	done := runningDiskChecks.DoChan(names, func() (any, error) {
		check := func(dir string) []doctor.Result { return checkDisk(host, dir, maxLatency) }
		return slices.Concat(doctor.Map(onePerFileSystem(dirs), check)...), nil
	})
	select {
	case outcome := <-done:
		return slices.Clone(outcome.Val.([]doctor.Result))
	case <-time.After(diskTimeout):
		return []doctor.Result{
			doctor.CheckDiskSpace.Skip("a disk does not respond"),
			doctor.CheckDiskLatency.Fail(health.Newf(health.DiskSlow, host, "test writes to %s did not finish within %v", names, diskTimeout).WithSubject(names)),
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

func checkDisk(host, dir string, maxLatency time.Duration) []doctor.Result {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		warning := health.Newf(health.DiskFailing, host, "cannot read the file system of %s: %v", dir, err).WithSubject(dir)
		return []doctor.Result{doctor.CheckDiskSpace.Fail(warning), doctor.CheckDiskLatency.Skip("a file system is unreadable")}
	}
	if shortage := describeShortage(stat); shortage != "" {
		warning := health.Newf(health.DiskFull, host, "the file system of %s has %s", dir, shortage).WithSubject(dir)
		return []doctor.Result{doctor.CheckDiskSpace.Fail(warning), doctor.CheckDiskLatency.Skip("a file system is full")}
	}
	return []doctor.Result{doctor.CheckDiskSpace.Pass(), checkLatency(host, dir, maxLatency)}
}

// describeShortage returns "" if a file system has enough free blocks and inodes.
func describeShortage(stat unix.Statfs_t) string {
	free, size := stat.Bavail*uint64(stat.Bsize), stat.Blocks*uint64(stat.Bsize)
	switch {
	case free < min(minFreeBytes, size/100*minFreePercent):
		return fmt.Sprintf("%d MiB of %d MiB free", free>>20, size>>20)
	case stat.Ffree < min(minFreeInodes, stat.Files/100*minFreePercent): // Btrfs reports no inodes at all.
		return fmt.Sprintf("%d of %d inodes free", stat.Ffree, stat.Files)
	}
	return ""
}

func checkLatency(host, dir string, limit time.Duration) doctor.Result {
	var latencies []time.Duration
	for range latencyAttempts {
		latency, err := preflight.MeasureFsync(dir, 50) // On a busy host, higher percentiles measure the wait for a CPU.
		if err != nil {
			return doctor.CheckDiskLatency.Fail(health.Newf(health.DiskFailing, host, "cannot write to %s: %v", dir, err).WithSubject(dir))
		}
		if latency <= limit {
			return doctor.CheckDiskLatency.Pass()
		}
		latencies = append(latencies, latency)
	}
	return doctor.CheckDiskLatency.Fail(health.Newf(health.DiskSlow, host, "fsync in %s takes %v (median), and the limit is %v",
		dir, slices.Min(latencies).Round(time.Millisecond), limit).WithSubject(dir))
}
