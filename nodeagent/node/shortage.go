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
	// Due says that something must be done: the threshold is hard, or its time is over.
	Due bool

	text string // the threshold as it was configured
}

// String says what is short, in words that do not change while it is.
func (s Shortage) String() string {
	switch {
	case s.Resource == Inodes:
		return fmt.Sprintf("less than %s of the inodes of the file system of %s are free", s.text, s.Dir)
	case s.Dir != "":
		return fmt.Sprintf("less than %s of the file system of %s is free", s.text, s.Dir)
	case s.Pods:
		return fmt.Sprintf("less than %s of the %s for pods is free", s.text, s.Resource)
	}
	return fmt.Sprintf("less than %s of the host's %s is free", s.text, s.Resource)
}

type shortageID struct {
	signal, dir string
	pods, soft  bool
}

// Shortages measures what one of the conditions of pressure is about, and returns what is short, hard thresholds first.
// room is how far the reading that is nearest to a threshold is above it. It is safe for concurrent use.
func (m *Manager) Shortages(of v1.NodeConditionType) (short []Shortage, room uint64) {
	readings := m.read(of)
	m.mu.Lock()
	defer m.mu.Unlock()
	now, was, e := time.Now(), m.short[of], m.cfg.Eviction
	is := map[shortageID]time.Time{}
	room = ^uint64(0)
	for _, soft := range []bool{false, true} {
		for _, r := range readings {
			h := m.cfg.EvictionHard.forTotal(r.Signal, r.All)
			if soft {
				h = e.Soft[r.Signal]
			}
			if soft && h.amount > r.All {
				continue // It could never be met; see CheckThresholds.
			}
			threshold := h.of(r.All)
			id := shortageID{r.Signal, r.Dir, r.Pods, soft}
			since, goesOn := was[id]
			enough := threshold
			if goesOn {
				if more := e.Reclaim[r.Signal].of(r.All); threshold+more <= r.All {
					enough += more
				}
			} else {
				since = now
			}
			room = min(room, r.Left-min(r.Left, threshold))
			if r.Left < enough {
				is[id] = since
				short = append(short, Shortage{Reading: r, Threshold: threshold, Soft: soft, Since: since, Due: !soft || now.Sub(since) >= e.SoftFor[r.Signal], text: h.text})
			}
		}
	}
	m.short[of] = is
	if len(short) > 0 {
		// Who asked may end it before the status is looked at.
		m.pressed[of] = pressureAt{now, pressureOf(of).loud + ": " + short[0].String()}
		if len(was) == 0 {
			m.Kick()
		}
	}
	return short, room
}
