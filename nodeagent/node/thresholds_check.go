package node

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

const (
	// maxThresholdPercent is the highest plausible percentage for a threshold. A higher value was probably meant as a usage
	// limit instead of the amount to keep free.
	maxThresholdPercent = 75
	// kernelPIDMaxLimit is the kernel's PID_MAX_LIMIT.
	kernelPIDMaxLimit = 1 << 22
)

// Implausible returns why a threshold makes no sense on any host, or nil.
func (h Threshold) Implausible(signal string) error {
	q, err := resource.ParseQuantity(h.configuredText)
	switch {
	case h.percent > maxThresholdPercent:
		return fmt.Errorf("%s is how much must stay free, so the node would almost always be under pressure: give at most %d%%", h.configuredText, maxThresholdPercent)
	case err == nil && q.Sign() > 0 && (strings.HasSuffix(h.configuredText, "m") || q.CmpInt64(1) < 0):
		return fmt.Errorf("%s is %s (the suffix m means a thousandth): write megabytes as Mi", h.configuredText, q.AsDec())
	case signal == pidAvailable && h.amount > kernelPIDMaxLimit:
		return fmt.Errorf("%s is more than the %d processes that Linux can have: give a number such as 1000, or a percentage", h.configuredText, kernelPIDMaxLimit)
	}
	return nil
}

// Shadows reports whether the hard threshold of a signal is always reached before the soft one.
func (t Thresholds) Shadows(signal string, soft Threshold) bool {
	hard := t.get(signal)
	return soft.percent > 0 && soft.percent < hard.percent || soft.amount > 0 && soft.amount < hard.amount
}

// thresholdForCapacity returns the threshold of a signal, given the resource's capacity. A threshold that could never be satisfied
// is replaced by the default, because it would evict every pod and keep the node under pressure permanently.
func (t Thresholds) thresholdForCapacity(signal string, all uint64) Threshold {
	if h := t.get(signal); h.amount <= all {
		return h
	}
	return defaultThresholds[signal]
}

// CheckThresholds returns an error for each eviction threshold that exceeds this host's capacity. imageDirs are the
// runtime's image directories, if known. It has no side effects.
func CheckThresholds(cfg Config, imageDirs []string) error {
	dir := existingParent(cfg.RootDir)
	capacity, err := measure(dir, cfg.MaxPods)
	if err != nil {
		return fmt.Errorf("capacity of this host: %w", err)
	}
	maps.Copy(capacity, cfg.Capacity)
	m := &Manager{cfg: cfg, capacity: capacity, statfs: unix.Statfs}
	memory := m.ForPods()[v1.ResourceMemory]
	readings := append(m.readDiskSpace("nodefs", dir), Reading{Signal: memoryAvailable, Resource: v1.ResourceMemory, All: uint64(memory.Value())},
		Reading{Signal: pidAvailable, Resource: PIDs, All: uint64(m.PIDsForPods())})
	for _, d := range imageDirs {
		readings = append(readings, m.readDiskSpace("imagefs", d)...)
	}
	keys := map[string]Thresholds{"evictionHard": cfg.EvictionHard, "evictionSoft": cfg.Eviction.Soft, "evictionMinimumReclaim": cfg.Eviction.Reclaim}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		for _, r := range readings {
			if h := keys[key][r.Signal]; r.All > 0 && h.amount > r.All {
				errs = append(errs, fmt.Errorf("%s: %s: %s is more than the %s that this node has for pods: lower it", key, r.Signal, h.configuredText, r.Amount(r.All)))
			}
		}
	}
	return errors.Join(errs...)
}

// existingParent returns dir or the nearest directory above it that exists, which is on the file system that dir will be on.
func existingParent(dir string) string {
	for {
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}
