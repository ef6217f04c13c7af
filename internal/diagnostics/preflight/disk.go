package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// The fsync check stops after fsyncSamples writes or after fsyncBudget, whichever comes first.
const (
	fsyncSamples = 50
	fsyncBudget  = time.Second
)

// DiskSpace checks the file system that holds dir, which need not exist yet. It fails if the file system is read-only or
// has less than required bytes free, and warns below recommended bytes.
func DiskSpace(dir string, required, recommended uint64) Result {
	const check = "disk-space"
	var stat unix.Statfs_t
	if err := unix.Statfs(nearestExisting(dir), &stat); err != nil {
		return Warn(check, fmt.Sprintf("cannot check the file system of %s: %v", dir, err), "check that its disk is mounted")
	}
	free := stat.Bavail * uint64(stat.Bsize)
	message := fmt.Sprintf("the file system of %s has %d MiB free", dir, free>>20)
	fix := "free some space, or mount a larger disk at " + dir
	switch {
	case stat.Flags&unix.ST_RDONLY != 0:
		return Fail(check, fmt.Sprintf("the file system of %s is read-only", dir), "mount it read-write, and check `dmesg` for disk errors")
	case free < required:
		return Fail(check, fmt.Sprintf("%s, but needs at least %d MiB", message, required>>20), fix)
	case free < recommended:
		return Warn(check, fmt.Sprintf("%s, less than the recommended %d MiB", message, recommended>>20), fix)
	}
	return Pass(check, message)
}

// FsyncLatency measures small synchronous appends on the file system that holds dir, which need not exist yet. It warns
// if the 90th percentile exceeds limit.
func FsyncLatency(dir string, limit time.Duration) Result {
	const check = "fsync-latency"
	latency, err := MeasureFsync(nearestExisting(dir), 90)
	if err != nil {
		return Warn(check, fmt.Sprintf("cannot measure the fsync latency of %s: %v", dir, err), "run this as root, and check that the disk is writable")
	}
	message := fmt.Sprintf("fsync in %s takes %v (90th percentile)", dir, latency.Round(time.Microsecond))
	if latency > limit {
		return Warn(check, fmt.Sprintf("%s, more than the recommended %v", message, limit), "put "+dir+" on an SSD that no other workload saturates")
	}
	return Pass(check, message)
}

// MeasureFsync returns a percentile (0 to 99) of the time of small synchronous appends to a temporary file in dir.
func MeasureFsync(dir string, percentile int) (time.Duration, error) {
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
