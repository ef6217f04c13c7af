package snapshot

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func fixed(interval time.Duration, keep int, destinations ...Destination) func() (Settings, <-chan struct{}) {
	return func() (Settings, <-chan struct{}) {
		return Settings{Interval: interval, Keep: keep, Destinations: destinations}, nil
	}
}

// liveSchedule is a leader's running schedule whose settings a test changes.
type liveSchedule struct {
	*Schedule
	settingsMu sync.Mutex
	settings   Settings
	changed    chan struct{}
}

func startLiveSchedule(t *testing.T, settings Settings) *liveSchedule {
	l := &liveSchedule{settings: settings, changed: make(chan struct{})}
	var err error
	l.Schedule, err = New(Config{
		Log: slog.New(slog.DiscardHandler), Dir: t.TempDir(), StateDir: stateDirOf(t), Settings: l.get, Store: sample(t, 1),
		Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 0xa1} }, Ready: func() bool { return true }, Uploads: func() bool { return true },
	})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := l.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return l
}

func (l *liveSchedule) get() (Settings, <-chan struct{}) {
	l.settingsMu.Lock()
	defer l.settingsMu.Unlock()
	return l.settings, l.changed
}

func (l *liveSchedule) set(s Settings) {
	l.settingsMu.Lock()
	defer l.settingsMu.Unlock()
	close(l.changed)
	l.settings, l.changed = s, make(chan struct{})
}

// slowPlace takes a minute for each copy.
type slowPlace struct{ *place }

func newSlowPlace() slowPlace { return slowPlace{&place{have: map[string]bool{}}} }

func (p slowPlace) Put(ctx context.Context, name string, content io.Reader, size int64, moved func()) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Minute):
		return p.place.Put(ctx, name, content, size, moved)
	}
}

func TestSchedule_FollowsTheIntervalAndKeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := startLiveSchedule(t, Settings{Keep: 5})
		synctest.Sleep(time.Hour)
		for _, step := range []struct {
			settings Settings
			wait     time.Duration
			want     int
		}{
			{Settings{Interval: 24 * time.Hour, Keep: 5}, 3 * time.Hour, 1},
			{Settings{Interval: time.Hour, Keep: 5}, 150 * time.Minute, 4},
			{Settings{Keep: 5}, 3 * time.Hour, 4},
			{Settings{Interval: time.Hour, Keep: 2}, time.Minute, 2},
		} {
			l.set(step.settings)
			if l.Status()[0].Late {
				t.Errorf("%+v: got a late snapshot right after the change, want none", step.settings)
			}
			synctest.Sleep(step.wait)
			if got := l.Status()[0].Count; got != step.want {
				t.Errorf("%+v: got %d snapshots, want %d", step.settings, got, step.want)
			}
		}
	})
}

// Whenever the destination changes, also during a copy, nothing more happens at the old one, the status and the metrics say
// nothing about it, and the new one gets the newest snapshot.
func TestSchedule_UsesOnlyTheCurrentDestination(t *testing.T) {
	property.Check(t, 20, func(r *rapid.T) {
		type change struct {
			place, keep int
			wait        time.Duration
		}
		changes := rapid.SliceOfN(rapid.Custom(func(r *rapid.T) change {
			return change{
				place: rapid.IntRange(-1, 2).Draw(r, "place, or -1 for none"), keep: rapid.IntRange(1, 3).Draw(r, "keep"),
				wait: rapid.SampledFrom([]time.Duration{0, 10 * time.Second, 130 * time.Second, 11 * time.Minute}).Draw(r, "wait"),
			}
		}), 1, 6).Draw(r, "changes")
		var problem string
		synctest.Test(t, func(t *testing.T) {
			places := []slowPlace{newSlowPlace(), newSlowPlace(), newSlowPlace()}
			l, last := startLiveSchedule(t, Settings{Interval: 5 * time.Minute, Keep: 3}), -1
			for _, c := range changes {
				var before [3][]string
				for i, p := range places {
					before[i] = p.names(t)
				}
				settings := Settings{Interval: 5 * time.Minute, Keep: c.keep}
				if c.place >= 0 {
					settings.Destinations = []Destination{places[c.place]}
				}
				l.set(settings)
				status := l.Status()
				if len(status) != 1+len(settings.Destinations) || c.place >= 0 && c.place != last && !status[1].Newest.IsZero() {
					problem = "the status describes an old destination"
				}
				if c.place != last && testutil.CollectAndCount(l.metrics.last) != 1 {
					problem = "the metrics describe an old destination"
				}
				synctest.Sleep(c.wait)
				for i, p := range places {
					if i != c.place && !sameNames(p.names(t), before[i]) {
						problem = "a destination that is not configured was changed"
					}
				}
				if c.place >= 0 && c.wait > time.Minute && (l.Status()[1].Newest.IsZero() || places[c.place].count() == 0) {
					problem = "the current destination has no snapshot"
				}
				last = c.place
			}
		})
		if problem != "" {
			r.Fatal(problem)
		}
	})
}

func (p slowPlace) names(t *testing.T) []string {
	files, err := p.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return names(files)
}
