package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

// Settings is the part of a schedule that can change while it runs.
type Settings struct {
	Interval time.Duration // 0 means no scheduled snapshots.
	Keep     int           // It counts the scheduled snapshots at each place.
	// Destinations are compared with ==. One that differs from its predecessor is a new place, of which nothing is known.
	Destinations []Destination
}

// placed is what a schedule knows of a place. Schedule.mu guards the fields that change.
type placed struct {
	snapshotapi.PlaceStatus
	stored time.Time // when a snapshot was last stored, by the clock of the process

	checked time.Time     // when one was read back, by the clock of the process
	recheck time.Duration // how long after it the next is

	// The remaining fields are not set for the local directory.
	destination Destination
	owners      Owners
	left        []snapshotapi.File    // the cluster's snapshots after the last copy
	next        chan snapshotapi.File // the newest one that is to be copied
	// configured ends when the settings no longer have the destination.
	configured context.Context
	retire     context.CancelFunc
}

func (p *placed) isRetired() bool { return p.configured != nil && p.configured.Err() != nil }

// whileConfigured returns a context that also ends when the destination is retired.
func (p *placed) whileConfigured(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(p.configured, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// appliedSettings is one value of the settings, with the places of its destinations.
type appliedSettings struct {
	Settings
	remotes []*placed
	changed <-chan struct{}
}

// currentSettings reads and applies the settings. It stops the transfers of a destination that is gone, and removes its
// status and its metrics.
func (s *Schedule) currentSettings() appliedSettings {
	s.mu.Lock()
	defer s.mu.Unlock()
	settings, changed := s.cfg.Settings()
	if s.rhythm.interval != settings.Interval {
		s.rhythm.interval, s.intervalSince = settings.Interval, time.Now()
	}
	for _, p := range s.remotes {
		if !slices.Contains(settings.Destinations, p.destination) {
			p.retire()
			s.metrics.remove(p.Place)
		}
	}
	var remotes []*placed
	for _, d := range settings.Destinations {
		remotes = append(remotes, s.placeOf(d))
	}
	s.remotes = remotes
	return appliedSettings{Settings: settings, remotes: remotes, changed: changed}
}

// placeOf returns a new place unless s.remotes has the destination. It requires s.mu.
func (s *Schedule) placeOf(d Destination) *placed {
	if i := slices.IndexFunc(s.remotes, func(p *placed) bool { return p.destination == d }); i >= 0 {
		return s.remotes[i]
	}
	p := &placed{PlaceStatus: snapshotapi.PlaceStatus{Place: d.Name()}, destination: d, next: make(chan snapshotapi.File, 1)}
	p.configured, p.retire = context.WithCancel(context.Background())
	s.metrics.failures.WithLabelValues(p.Place)
	return p
}

func (m metrics) remove(place string) {
	for _, gauge := range []*prometheus.GaugeVec{m.last, m.bytes, m.took, m.checked, m.good} {
		gauge.DeleteLabelValues(place)
	}
	m.failures.DeleteLabelValues(place)
}
