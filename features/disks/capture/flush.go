package capture

import (
	"slices"
	"time"
)

const (
	// quickFlush is the longest flush after which a freeze, which flushes again, is expected to be short.
	quickFlush = 200 * time.Millisecond
	// maxSlowFlushes is the number of slow flushes that shows that a volume's writers keep up with its disk.
	maxSlowFlushes = 3
)

// flushBeforeFreeze flushes the volumes until that is quick, because a freeze blocks writes while it flushes what is left.
//
// It returns the busy volumes, whose flushes stay slow and which need no freeze. Their snapshots are as after a power
// failure, with everything that was written before this call.
func flushBeforeFreeze(volumes []*volume, flush func(*volume) error) (busy []*volume, err error) {
	pending := slices.Clone(volumes)
	slowFlushes := map[*volume]int{}
	for {
		took := make([]time.Duration, len(pending))
		err := inParallel(pending, func(v *volume) error {
			start := time.Now()
			defer func() { took[slices.Index(pending, v)] = time.Since(start) }()
			return flush(v)
		})
		if err != nil {
			return nil, err
		}
		if len(pending) == 0 || slices.Max(took) <= quickFlush {
			return busy, nil
		}
		// The quick volumes are flushed again too, because they were written to while they waited for the others.
		var next []*volume
		for i, v := range pending {
			if took[i] > quickFlush {
				slowFlushes[v]++
			}
			if slowFlushes[v] < maxSlowFlushes {
				next = append(next, v)
			} else if v.canSkipFreeze() {
				busy = append(busy, v)
			}
		}
		pending = next
	}
}

// canSkipFreeze reports whether a snapshot of the running file system can be mounted. That of a btrfs may have a log,
// which is not valid under the snapshot's new UUID.
func (v *volume) canSkipFreeze() bool {
	return v.root != nil && v.source.Snapshots && !v.source.SelfFreezing && v.source.Volume.FSType != "btrfs"
}
