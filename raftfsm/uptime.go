package raftfsm

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"time"
)

// uptimeTracker measures how long the cluster has had a leader, which decides who serves in a split brain. Short
// periods without a leader do not reset the uptime. Neither does a rolling restart, because a restarted peer learns the
// uptime from the others. Peers exchange only durations, because their clocks may be wrong.
//
// Stopping all peers resets the uptime. However, a cluster that was running when another one was created should still
// win after a reboot of all its hosts. The uptime before a short outage is therefore stored on disk, using this host's
// clock.
type uptimeTracker struct {
	env        *nodeEnv
	fsm        *fsm
	storage    *raftStorage
	raft       *raftServer
	peers      *peerNetwork
	leadership *leadTracker

	mu              sync.Mutex
	upSince         time.Time // start of the current uptime; zero while the cluster is down
	leaderLastSeen  time.Time // when this peer last knew a leader
	learnedFromPeer bool      // another peer has reported its uptime
	// upSinceIgnoringOutages is the start of the uptime if short outages are ignored, and outageStart is the start of the last such
	// outage. Both are zero if there was none.
	upSinceIgnoringOutages, outageStart time.Time

	// After load, only the goroutine of run uses these fields.
	file      sealedFile
	lastSaved time.Time
}

const (
	// maxTimeWithoutLeader is how long a cluster may lack a leader before its uptime is reset.
	maxTimeWithoutLeader = time.Minute
	// maxShortOutage is the longest outage of the whole cluster that effectiveUptime can ignore.
	maxShortOutage = time.Hour

	uptimeFile         = "lived.json"
	uptimeSaveInterval = time.Minute
)

// uptimeRecord is the content of uptimeFile. Its times come from the local clock.
type uptimeRecord struct {
	Cluster    uint64    `json:"cluster"`
	Began, Led time.Time // when the uptime started, and when the cluster last had a leader
}

// uptimeReport is the uptime as it is sent to other peers.
type uptimeReport struct {
	// Continuous is how long the cluster has had a leader.
	Continuous time.Duration `json:"lives,omitempty"`
	// WithOutages is the uptime if short outages are ignored. LastOutage is the time since the last one began.
	WithOutages time.Duration `json:"through,omitempty"`
	LastOutage  time.Duration `json:"stopped,omitempty"`
}

// effectiveUptime returns the uptime to compare with that of cluster o. A short outage is ignored if o existed before
// it. Otherwise o was presumably created because of the outage, so the outage counts.
func (a uptimeReport) effectiveUptime(o uptimeReport) time.Duration {
	if a.LastOutage != 0 && a.LastOutage < max(o.Continuous, o.WithOutages) {
		return max(a.Continuous, a.WithOutages)
	}
	return a.Continuous
}

func (l *uptimeTracker) report() (a uptimeReport) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.upSince.IsZero() {
		return a
	}
	a.Continuous = time.Since(l.upSince)
	if !l.upSinceIgnoringOutages.IsZero() {
		a.WithOutages, a.LastOutage = time.Since(l.upSinceIgnoringOutages), time.Since(l.outageStart)
	}
	return a
}

func (l *uptimeTracker) currentUptime() time.Duration { return l.report().Continuous }

// isUptimeKnown reports whether this peer has learned how long the cluster was up before the peer started.
func (l *uptimeTracker) isUptimeKnown() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.learnedFromPeer
}

// load reads the uptime that an earlier run stored. The value is only a hint, so errors do not prevent a start.
func (l *uptimeTracker) load() {
	l.file = sealedFile{files: newOSFiles(), path: filepath.Join(l.env.cfg.Dir, uptimeFile)}
	var r uptimeRecord
	if _, err := l.file.read(&r); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			l.env.log.Warn("cannot read the stored cluster uptime", "error", err)
		}
		return
	}
	now := l.env.cfg.faults.clock()
	if r.Cluster == 0 || r.Cluster != l.fsm.clusterID() || r.Led.After(now) || r.Began.After(r.Led) {
		return // The record belongs to another cluster, or the clock was set back.
	}
	l.upSinceIgnoringOutages, l.outageStart = time.Now().Add(-now.Sub(r.Began)), time.Now().Add(-now.Sub(r.Led))
}

// save stores the uptime, at most once per uptimeSaveInterval.
func (l *uptimeTracker) save() {
	a, cluster := l.report(), l.fsm.clusterID()
	if cluster == 0 || a.Continuous == 0 || !l.isUptimeKnown() || !l.lastSaved.IsZero() && time.Since(l.lastSaved) < uptimeSaveInterval {
		return
	}
	defer l.storage.disk.beginKind(backgroundCall, "write the cluster uptime")()
	now := l.env.cfg.faults.clock()
	if err := l.file.store(uptimeRecord{Cluster: cluster, Began: now.Add(-max(a.Continuous, a.WithOutages)), Led: now}); err != nil {
		l.env.log.Debug("cannot store the cluster uptime", "error", err)
	}
	l.lastSaved = time.Now()
}

// run updates and saves the uptime until the Node stops.
func (l *uptimeTracker) run() {
	for {
		l.update()
		l.save()
		pause := expectPause
		if !l.isUptimeKnown() {
			pause /= 10
		}
		select {
		case <-l.env.stop:
			l.lastSaved = time.Time{}
			l.save()
			return
		case <-time.After(pause):
		}
	}
}

func (l *uptimeTracker) update() {
	who := l.leadership.current()
	l.mu.Lock()
	if who.id == 0 {
		if time.Since(l.leaderLastSeen) > maxTimeWithoutLeader && !l.upSince.IsZero() {
			if l.upSinceIgnoringOutages.IsZero() || l.upSince.Before(l.upSinceIgnoringOutages) {
				l.upSinceIgnoringOutages = l.upSince
			}
			l.upSince, l.learnedFromPeer, l.outageStart = time.Time{}, false, l.leaderLastSeen
		}
		l.mu.Unlock()
		return
	}
	l.leaderLastSeen = time.Now()
	if l.upSince.IsZero() {
		l.upSince = l.leaderLastSeen
		if time.Since(l.outageStart) > maxShortOutage {
			l.upSinceIgnoringOutages, l.outageStart = time.Time{}, time.Time{}
		}
	}
	ask := !l.learnedFromPeer
	l.mu.Unlock()
	if !ask {
		return
	}
	// Ask all peers concurrently, because one that is powered off uses up the whole timeout.
	ctx, cancel := context.WithTimeout(l.env.ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	members := l.raft.members()
	for _, m := range members {
		if m.ID == l.env.id {
			continue
		}
		wg.Go(func() {
			st, err := l.peers.queryPeerState(ctx, m.ID)
			if err != nil {
				return // The next update retries, unless another peer answers.
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.learnedFromPeer = true
			now := time.Now()
			if began := now.Add(-st.Continuous); began.Before(l.upSince) {
				l.upSince = began
				if began.Before(l.env.startTime) { // The cluster was up while this peer was down, so that was no outage.
					l.upSinceIgnoringOutages, l.outageStart = time.Time{}, time.Time{}
				}
			}
			if began := now.Add(-st.WithOutages); st.WithOutages != 0 && (l.upSinceIgnoringOutages.IsZero() || began.Before(l.upSinceIgnoringOutages)) {
				l.upSinceIgnoringOutages, l.outageStart = began, now.Add(-st.LastOutage)
			}
		})
	}
	wg.Wait()
	if len(members) == 1 {
		l.mu.Lock()
		l.learnedFromPeer = true
		l.mu.Unlock()
	}
}
