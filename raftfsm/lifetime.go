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
type lifetime struct {
	env     *nodeEnv
	fsm     *fsm
	storage *raftStorage
	raft    *raftServer
	peers   *peerNetwork
	lead    *leadTracker

	mu     sync.Mutex
	since  time.Time // start of the current uptime; zero while the cluster is down
	led    time.Time // when this peer last knew a leader
	shared bool      // another peer has reported its uptime
	// firstUp is the start of the uptime if short outages are ignored, and outageStart is the start of the last such
	// outage. Both are zero if there was none.
	through, stopped time.Time

	// After load, only the goroutine of run uses these fields.
	file  sealedFile
	wrote time.Time
}

const (
	// maxLeaderless is how long a cluster may lack a leader before its uptime is reset.
	leaderless = time.Minute
	// maxShortOutage is the longest outage of the whole cluster that effectiveUptime can ignore.
	shortStop = time.Hour

	livedFile  = "lived.json"
	livedEvery = time.Minute
)

// uptimeRecord is the content of uptimeFile. Its times come from the local clock.
type lived struct {
	Cluster    uint64    `json:"cluster"`
	Began, Led time.Time // when the uptime started, and when the cluster last had a leader
}

// uptimeReport is the uptime as it is sent to other peers.
type ages struct {
	// Continuous is how long the cluster has had a leader.
	Lives time.Duration `json:"lives,omitempty"`
	// WithOutages is the uptime if short outages are ignored. LastOutage is the time since the last one began.
	Through time.Duration `json:"through,omitempty"`
	Stopped time.Duration `json:"stopped,omitempty"`
}

// effectiveUptime returns the uptime to compare with that of cluster o. A short outage is ignored if o existed before
// it. Otherwise o was presumably created because of the outage, so the outage counts.
func (a ages) livedBeside(o ages) time.Duration {
	if a.Stopped != 0 && a.Stopped < max(o.Lives, o.Through) {
		return max(a.Lives, a.Through)
	}
	return a.Lives
}

func (l *lifetime) ages() (a ages) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since.IsZero() {
		return a
	}
	a.Lives = time.Since(l.since)
	if !l.through.IsZero() {
		a.Through, a.Stopped = time.Since(l.through), time.Since(l.stopped)
	}
	return a
}

func (l *lifetime) now() time.Duration { return l.ages().Lives }

// known reports whether this peer has learned how long the cluster was up before the peer started.
func (l *lifetime) settled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shared
}

// load reads the uptime that an earlier run stored. The value is only a hint, so errors do not prevent a start.
func (l *lifetime) load() {
	l.file = sealedFile{files: newOSFiles(), path: filepath.Join(l.env.cfg.Dir, livedFile)}
	var r lived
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
	l.through, l.stopped = time.Now().Add(-now.Sub(r.Began)), time.Now().Add(-now.Sub(r.Led))
}

// save stores the uptime, at most once per uptimeSaveInterval.
func (l *lifetime) keep() {
	a, cluster := l.ages(), l.fsm.clusterID()
	if cluster == 0 || a.Lives == 0 || !l.settled() || !l.wrote.IsZero() && time.Since(l.wrote) < livedEvery {
		return
	}
	defer l.storage.disk.begin("write the cluster uptime")()
	now := l.env.cfg.faults.clock()
	if err := l.file.store(lived{Cluster: cluster, Began: now.Add(-max(a.Lives, a.Through)), Led: now}); err != nil {
		l.env.log.Debug("cannot store the cluster uptime", "error", err)
	}
	l.wrote = time.Now()
}

// run updates and saves the uptime until the Node stops.
func (l *lifetime) run() {
	for {
		l.look()
		l.keep()
		pause := expectPause
		if !l.settled() {
			pause /= 10
		}
		select {
		case <-l.env.stop:
			l.wrote = time.Time{}
			l.keep()
			return
		case <-time.After(pause):
		}
	}
}

func (l *lifetime) look() {
	who := l.lead.current()
	l.mu.Lock()
	if who.id == 0 {
		if time.Since(l.led) > leaderless && !l.since.IsZero() {
			if l.through.IsZero() || l.since.Before(l.through) {
				l.through = l.since
			}
			l.since, l.shared, l.stopped = time.Time{}, false, l.led
		}
		l.mu.Unlock()
		return
	}
	l.led = time.Now()
	if l.since.IsZero() {
		l.since = l.led
		if time.Since(l.stopped) > shortStop {
			l.through, l.stopped = time.Time{}, time.Time{}
		}
	}
	ask := !l.shared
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
			st, err := l.peers.askStatus(ctx, m.ID)
			if err != nil {
				return // The next update retries, unless another peer answers.
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.shared = true
			now := time.Now()
			if began := now.Add(-st.Lives); began.Before(l.since) {
				l.since = began
				if began.Before(l.env.began) { // The cluster was up while this peer was down, so that was no outage.
					l.through, l.stopped = time.Time{}, time.Time{}
				}
			}
			if began := now.Add(-st.Through); st.Through != 0 && (l.through.IsZero() || began.Before(l.through)) {
				l.through, l.stopped = began, now.Add(-st.Stopped)
			}
		})
	}
	wg.Wait()
	if len(members) == 1 {
		l.mu.Lock()
		l.shared = true
		l.mu.Unlock()
	}
}
