package preflight

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
)

// A measurement stops after fsyncSamples writes or after fsyncBudget, whichever comes first.
const (
	fsyncSamples = 50
	fsyncBudget  = time.Second
	// A disk is slow only if this many measurements in a row say so, because one burst of writes is no fault.
	fsyncAttempts = 3
)

// DiskSpace checks the file system that holds dir, which need not exist yet. It fails if the file system is read-only or
// has less than required bytes free. It warns below recommended bytes, and if the file system is almost full. host is
// empty before an installation.
func DiskSpace(host, dir string, required, recommended uint64) health.Result {
	check := health.CheckDiskSpace
	var stat unix.Statfs_t
	if err := unix.Statfs(nearestExisting(dir), &stat); err != nil {
		return check.Found(health.Newf(health.DiskFailing, host, "cannot read the file system of %s: %v", dir, err).WithSubject(dir))
	}
	free := stat.Bavail * uint64(stat.Bsize)
	message := fmt.Sprintf("the file system of %s has %d MiB free", dir, free>>20)
	fix := "free some space, or mount a larger disk at " + dir
	switch shortage := describeShortage(stat); {
	case stat.Flags&unix.ST_RDONLY != 0:
		result := check.Fail(fmt.Sprintf("the file system of %s is read-only", dir), "mount it read-write, and check `dmesg` for disk errors")
		result.Warning = new(health.New(health.DiskFailing, host, result.Message).WithSubject(dir))
		return result
	case free < required:
		return check.Fail(fmt.Sprintf("%s, but needs at least %d MiB", message, required>>20), fix)
	case free < recommended:
		return check.Warn(fmt.Sprintf("%s, less than the recommended %d MiB", message, recommended>>20), fix)
	case shortage != "":
		return check.Found(health.Newf(health.DiskFull, host, "the file system of %s has %s", dir, shortage).WithSubject(dir))
	}
	return check.Pass(message)
}

// describeShortage returns "" if a file system has enough free blocks and inodes.
func describeShortage(stat unix.Statfs_t) string {
	free, size := stat.Bavail*uint64(stat.Bsize), stat.Blocks*uint64(stat.Bsize)
	switch {
	case free < min(health.MinFreeBytes, size/100*health.MinFreePercent):
		return fmt.Sprintf("%d MiB of %d MiB free", free>>20, size>>20)
	case stat.Ffree < min(health.MinFreeInodes, stat.Files/100*health.MinFreePercent): // Btrfs reports no inodes at all.
		return fmt.Sprintf("%d of %d inodes free", stat.Ffree, stat.Files)
	}
	return ""
}

// FsyncLatency warns if small synchronous appends take longer than limit on the file system that holds dir, which need
// not exist yet. Preflight and doctor were released with different names for this check.
func FsyncLatency(check health.Check, host, dir string, limit time.Duration) health.Result {
	var latencies []time.Duration
	percentile, statistic := fsyncPercentile(check)
	for range fsyncAttempts {
		latency, err := measureFsync(nearestExisting(dir), percentile)
		if err != nil {
			return check.Found(writeFailure(host, dir, err))
		}
		if latency <= limit {
			return check.Pass(fmt.Sprintf("fsync in %s takes %v (%s)", dir, latency.Round(time.Microsecond), statistic))
		}
		latencies = append(latencies, latency)
	}
	return check.Found(health.Newf(health.DiskSlow, host, "fsync in %s takes %v (%s), and the limit is %v",
		dir, slices.Min(latencies).Round(time.Microsecond), statistic, limit).WithSubject(dir))
}

// fsyncPercentile returns the percentile that a check compares with its limit. Doctor runs on busy hosts, where the higher
// percentiles measure the wait for a CPU.
func fsyncPercentile(check health.Check) (percentile int, name string) {
	if check == health.CheckDiskLatency {
		return 50, "median"
	}
	return 90, "90th percentile"
}

func writeFailure(host, dir string, err error) health.Warning {
	warning := health.Newf(health.DiskFailing, host, "cannot write to %s: %v", dir, err).WithSubject(dir)
	if errors.Is(err, os.ErrPermission) {
		return warning.WithNextStep("Run this as root, and check the permissions of the directory.")
	}
	return warning
}

// measureFsync returns a percentile (0 to 99) of the time of small synchronous appends to a temporary file in dir.
func measureFsync(dir string, percentile int) (time.Duration, error) {
	file, err := os.CreateTemp(dir, ".preflight-")
	if err != nil {
		return 0, err
	}
	defer file.Close()
	if err := os.Remove(file.Name()); err != nil { // so that an interrupted check leaves nothing behind
		return 0, err
	}
	block := make([]byte, 4096)
	var samples []time.Duration
	for total := time.Duration(0); len(samples) < fsyncSamples && total < fsyncBudget; {
		if _, err := file.Write(block); err != nil {
			return 0, err
		}
		start := time.Now()
		if err := file.Sync(); err != nil {
			return 0, err
		}
		elapsed := time.Since(start)
		samples, total = append(samples, elapsed), total+elapsed
	}
	slices.Sort(samples)
	return samples[len(samples)*percentile/100], nil
}

// nearestExisting returns dir, or its nearest parent that exists.
func nearestExisting(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}
