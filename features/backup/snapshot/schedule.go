package snapshot

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// Local is the name of the directory among the destinations, in status and metrics.
const Local = "directory"

const (
	// lookEvery is how often the schedule is looked at.
	lookEvery = 15 * time.Second
	// retryAfter is how long after a failure the next attempt comes, or one interval
	// if that is shorter.
	retryAfter = 5 * time.Minute
)

// Config says what a Schedule does. All fields but Peer, UrgentPrefixes, Verify,
// Clock, Log and Registerer are required.
type Config struct {
	Dir string
	// StateDir is the peer's state directory, which has its keys.
	StateDir string
	// Settings returns the current settings, and a channel that is closed at their next change.
	Settings func() (Settings, <-chan struct{})
	Store    *store.Store
	// Peer tells this peer from others that keep theirs in the same directory, by NFS.
	Peer string
	// Origin says where the snapshots come from; its Taken is set here. Those of its
	// Cluster are deleted in their turn, and no others.
	Origin func() etcddb.Origin
	// Ready tells whether the local state is worth a snapshot: it has caught up.
	Ready func() bool
	// UrgentPrefixes cover the keys whose changes must not wait for the interval, because the loss of all peers would undo them.
	UrgentPrefixes []string
	// Uploads tells whether this peer copies to the destinations.
	Uploads func() bool
	// Verify reads the snapshot in a file as a restore would, see Verify of the package; nil
	// where none is read back by itself.
	Verify func(ctx context.Context, path string, o etcddb.Options) (Report, error)
	// Clock is the host's time, which dates snapshots and may be wrong and jump; nil for
	// time.Now. Intervals are measured by the clock of the process.
	Clock      func() time.Time
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

// Schedule takes snapshots.
type Schedule struct {
	cfg     Config
	dir     directory
	began   time.Time
	metrics metrics

	saving sync.Mutex // held while a snapshot is written
	mu     sync.Mutex
	rhythm snapshotTimer
	local  *placed
	// remotes has the current destinations. Only currentSettings replaces it.
	remotes []*placed
	// intervalSince is when the interval got its value.
	intervalSince time.Time
}

type metrics struct {
	last, bytes *prometheus.GaugeVec
	took        *prometheus.GaugeVec
	failures    *prometheus.CounterVec

	checked, good *prometheus.GaugeVec
}

// New returns a schedule that does nothing until Run.
func New(c Config) (*Schedule, error) {
	if c.Log == nil {
		c.Log = slog.Default()
	}
	c.Log = c.Log.With("component", "backup")
	if c.Clock == nil {
		c.Clock = time.Now
	}
	label := []string{"place"}
	s := &Schedule{cfg: c, dir: directory{path: c.Dir, peerID: c.Peer, stateDir: c.StateDir, owners: &Owners{}}, began: time.Now(), local: &placed{PlaceStatus: snapshotapi.PlaceStatus{Place: Local}}, metrics: metrics{
		last:     prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "controld_snapshot_last_success_timestamp_seconds", Help: "When the last snapshot was stored at a location, in Unix time."}, label),
		bytes:    prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "controld_snapshot_size_bytes", Help: "Size of the last snapshot that was stored at a location."}, label),
		took:     prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "controld_snapshot_duration_seconds", Help: "Time taken to store the last snapshot at a location."}, label),
		checked:  prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "controld_snapshot_check_timestamp_seconds", Help: "When a snapshot at a location was last verified, in Unix time."}, label),
		good:     prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "controld_snapshot_check_success", Help: "Whether the last verified snapshot at a location can be restored: 1 or 0."}, label),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "controld_snapshot_failures_total", Help: "Snapshots that could not be stored at a location."}, label),
	}}
	s.metrics.failures.WithLabelValues(Local)
	s.currentSettings()
	if c.Registerer != nil {
		for _, m := range []prometheus.Collector{s.metrics.last, s.metrics.bytes, s.metrics.took, s.metrics.failures, s.metrics.checked, s.metrics.good} {
			if err := c.Registerer.Register(m); err != nil {
				return nil, fmt.Errorf("register the metrics of snapshots: %w", err)
			}
		}
	}
	return s, nil
}

// Run takes snapshots until ctx ends. The first comes as soon as Ready says so, unless
// the directory has one that is young enough.
func (s *Schedule) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	if s.cfg.Verify != nil {
		wg.Go(func() { s.recheckLoop(ctx) })
	}
	t := time.NewTicker(lookEvery)
	defer t.Stop()
	var uploading []*placed
	for isStart := true; ; isStart = false {
		settings := s.currentSettings()
		isOn := settings.Interval > 0
		for _, p := range settings.remotes {
			if slices.Contains(uploading, p) {
				continue
			}
			if isOn && !isStart {
				s.enqueueNewest(p)
			}
			wg.Go(func() { s.uploadLoop(ctx, p) })
		}
		uploading = settings.remotes
		if isOn && s.cfg.Ready() && !neverWritten(s.cfg.Store) && s.due() {
			s.once()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-settings.changed:
		case <-t.C:
		}
	}
}

// neverWritten reports whether a store is still in its initial state. A restore would refuse a snapshot of it.
func neverWritten(s *store.Store) bool { return s.Revision() <= 1 }

// due tells whether the next one is to be taken.
func (s *Schedule) due() bool {
	all, err := s.dir.list()
	own := filterByCluster(s.cluster(), all)
	isUrgent := s.lacksUrgentChange(own)
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if err == nil { // else taking one will say what is wrong
		s.rhythm.observeSnapshotFiles(now, s.cfg.Clock(), own)
	}
	return s.rhythm.due(now) || isUrgent && !s.rhythm.isPausing(now)
}

// lacksUrgentChange reports whether a key under UrgentPrefixes is newer than all scheduled snapshots. Manual ones do not count,
// because they are not copied to the destinations.
func (s *Schedule) lacksUrgentChange(own []snapshotapi.File) bool {
	var saved int64
	for _, f := range own {
		if f.Kind == snapshotapi.Auto {
			saved = max(saved, f.Revision)
		}
	}
	return slices.ContainsFunc(s.cfg.UrgentPrefixes, func(prefix string) bool {
		keys, err := s.cfg.Store.Range(&pb.RangeRequest{Key: []byte(prefix), RangeEnd: append([]byte(prefix), 0xff), KeysOnly: true, MinModRevision: saved + 1})
		// The read fails only under a corruption alarm. Extra snapshots would then push out the good ones.
		return err == nil && len(keys.Kvs) > 0
	})
}

// cluster is the one whose snapshots are taken.
func (s *Schedule) cluster() string { return ClusterName(s.cfg.Origin().Cluster) }

// once takes one and has it copied.
func (s *Schedule) once() {
	s.mu.Lock()
	s.rhythm.lastAttempt = time.Now()
	s.mu.Unlock()
	f, err := s.Save(snapshotapi.Auto)
	if err != nil {
		s.cfg.Log.Error("a snapshot could not be taken", "error", err)
		return
	}
	if err := s.dir.prune(s.cluster(), s.currentSettings().Keep, f); err != nil {
		s.cfg.Log.Warn("old snapshots could not be deleted", "error", err)
	}
	if s.cfg.Uploads() {
		s.enqueueUpload(f)
	}
}

// Save takes a snapshot now and returns it. Older ones of the schedule make room for it
// where the disk is full.
func (s *Schedule) Save(kind snapshotapi.Kind) (snapshotapi.File, error) {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.keepKeys()
	began := time.Now()
	o := s.cfg.Origin()
	o.Taken = s.cfg.Clock().UTC().Truncate(time.Second)
	f, err := s.dir.save(kind, s.cfg.Store, o)
	if err != nil {
		s.failed(s.local, err)
		return f, err
	}
	s.stored(s.local, f, time.Since(began))
	s.cfg.Log.Info("snapshot taken", "name", f.Name, "bytes", f.Bytes, "took", time.Since(began))
	return f, nil
}

// SaveStale writes a manual snapshot of a state that may lack acknowledged writes. Unlike Save, it does not count as a
// successful backup in the metrics, and it deletes no older snapshot to make room.
func (s *Schedule) SaveStale(state *store.Store, o etcddb.Origin) (snapshotapi.File, error) {
	if neverWritten(state) {
		return snapshotapi.File{}, errors.New("no snapshot was taken: this peer holds no data; use another peer")
	}
	s.saving.Lock()
	defer s.saving.Unlock()
	s.keepKeys()
	o.Taken = s.cfg.Clock().UTC().Truncate(time.Second)
	dir := s.dir
	dir.neverPruneForSpace = true
	f, err := dir.save(snapshotapi.Manual, state, o)
	if err == nil {
		s.cfg.Log.Warn("snapshot taken without a quorum; it may lack recent writes", "name", f.Name, "bytes", f.Bytes)
	}
	return f, err
}

// keepKeys requires s.saving. A failure must not prevent the snapshot, and the next one tries again.
func (s *Schedule) keepKeys() {
	if err := seal.KeepSnapshotKeys(pkiDir(s.cfg.StateDir)); err != nil {
		s.cfg.Log.Warn("cannot keep the snapshot keys; once the CAs are retired, today's snapshots need the recovery key", "error", err)
	}
}

// failed remembers why the last attempt at a place failed.
func (s *Schedule) failed(p *placed, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.isRetired() {
		return
	}
	p.Error = err.Error()
	s.metrics.failures.WithLabelValues(p.Place).Inc()
}

// stored remembers what was stored at a place.
func (s *Schedule) stored(p *placed, f snapshotapi.File, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.isRetired() {
		return
	}
	p.stored, p.Error = time.Now(), ""
	if p == s.local && f.Kind == snapshotapi.Auto {
		s.rhythm.recordSnapshot(p.stored, f.Name)
	}
	p.Newest, p.Revision = f.Taken, f.Revision
	s.metrics.last.WithLabelValues(p.Place).Set(float64(f.Taken.Unix()))
	s.metrics.bytes.WithLabelValues(p.Place).Set(float64(f.Bytes))
	s.metrics.took.WithLabelValues(p.Place).Set(took.Seconds())
}

// Status returns how the snapshots are, the directory first.
func (s *Schedule) Status() []snapshotapi.PlaceStatus {
	settings, host := s.currentSettings(), s.cfg.Clock()
	all, err := s.dir.list()
	own := all // a peer that has lost its store does not know whose they are until a leader tells it
	if c := s.cluster(); c != "" {
		own = filterByCluster(c, all)
	}
	slices.SortFunc(own, latestFirst)
	s.mu.Lock()
	defer s.mu.Unlock()
	// Nothing is late before the peer has run with this interval for long enough.
	late := func(stored time.Time) bool {
		if stored.Before(s.intervalSince) {
			stored = s.intervalSince
		}
		return settings.Interval > 0 && time.Since(stored) > 2*settings.Interval+retryAfter
	}
	local := s.local.PlaceStatus
	local.Count, local.Others = len(own), len(all)-len(own)
	if err != nil {
		local.Error = err.Error()
	}
	if len(own) > 0 {
		local.Newest, local.Revision = own[0].Taken, own[0].Revision
	}
	local.Late, local.Ahead = late(s.rhythm.lastSnapshot), ahead(host, own)
	out := []snapshotapi.PlaceStatus{local}
	for _, p := range s.remotes {
		st := p.PlaceStatus
		if s.cfg.Uploads() {
			// Another peer may have led until now: only what failed here is known for sure.
			st.Late, st.Ahead = p.Error != "" && late(p.stored), ahead(host, p.left)
		} else {
			st.Error, st.Check = "", nil // it is another peer's matter now
		}
		out = append(out, st)
	}
	return out
}
