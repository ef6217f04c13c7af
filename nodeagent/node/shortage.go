package node

import (
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"
)

// Shortage is a reading below a threshold.
type Shortage struct {
	Reading
	Threshold uint64
	Soft      bool
	Since     time.Time
	// Due is true if eviction must start: the threshold is hard, or its grace period has passed.
	Due bool

	thresholdText string // the threshold as it was configured
}

// String describes the shortage. The text stays the same while the shortage lasts.
func (s Shortage) String() string {
	switch {
	case s.Resource == Inodes:
		return fmt.Sprintf("less than %s of the inodes of the file system of %s are free", s.thresholdText, s.Dir)
	case s.Dir != "":
		return fmt.Sprintf("less than %s of the file system of %s is free", s.thresholdText, s.Dir)
	case s.Pods:
		return fmt.Sprintf("less than %s of the %s for pods is free", s.thresholdText, s.Resource)
	}
	return fmt.Sprintf("less than %s of the host's %s is free", s.thresholdText, s.Resource)
}

type shortageID struct {
	signal, dir           string
	pods, isSoftThreshold bool
}

// Shortages measures the signals of a pressure condition and returns the crossed thresholds, hard ones first. headroom
// is the smallest margin of any reading above its threshold. It is safe for concurrent use.
func (m *Manager) Shortages(condType v1.NodeConditionType) (short []Shortage, headroom uint64) {
	readings := m.readSignals(condType)
	m.mu.Lock()
	defer m.mu.Unlock()
	now, previous, e := time.Now(), m.short[condType], m.cfg.Eviction
	current := map[shortageID]time.Time{}
	headroom = ^uint64(0)
	for _, soft := range []bool{false, true} {
		for _, r := range readings {
			h := m.cfg.EvictionHard.thresholdForCapacity(r.Signal, r.All)
			if soft {
				h = e.Soft[r.Signal]
			}
			if soft && h.amount > r.All {
				continue // It could never be met; see CheckThresholds.
			}
			threshold := h.absoluteAmount(r.All)
			id := shortageID{r.Signal, r.Dir, r.Pods, soft}
			since, ongoing := previous[id]
			enough := threshold
			if ongoing {
				if more := e.Reclaim[r.Signal].absoluteAmount(r.All); threshold+more <= r.All {
					enough += more
				}
			} else {
				since = now
			}
			headroom = min(headroom, r.Left-min(r.Left, threshold))
			if r.Left < enough {
				current[id] = since
				short = append(short, Shortage{Reading: r, Threshold: threshold, Soft: soft, Since: since, Due: !soft || now.Sub(since) >= e.SoftFor[r.Signal], thresholdText: h.configuredText})
			}
		}
	}
	m.short[condType] = current
	if len(short) > 0 {
		// Record the pressure now, because the caller may relieve it before the next status update.
		m.pressed[condType] = pressureObservation{now, pressureConditionFor(condType).trueMessage + ": " + short[0].String()}
		if len(previous) == 0 {
			m.Kick()
		}
	}
	return short, headroom
}
