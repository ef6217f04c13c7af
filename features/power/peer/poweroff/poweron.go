package poweroff

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// maxWait is how long the cluster waits for missing hosts, and tries to start them.
	maxWait = 15 * time.Minute
	// settleTime lets the last node take its fencing lease.
	settleTime = 10 * time.Second
	// joinTime lets a peer that boots late find the quorum, so that it starts no peer that was switched off since.
	joinTime               = 10 * time.Second
	checkInterval          = 2 * time.Second
	machineRefreshInterval = time.Minute
	// saveInterval is the most waiting time that an election loses.
	saveInterval = 30 * time.Second
)

// afterBoot starts the other peers until there is a quorum, and then hands the power-on over to the leader.
func (m *Manager) afterBoot(ctx context.Context) {
	file := m.pause.file.Load()
	if file == nil || m.poweringOff() {
		return
	}
	if file.BootID != m.cfg.Boot.ID && !m.cfg.Drill {
		m.cfg.Record("controld has started while the site is powering on")
		m.awaitQuorum(ctx, file)
		// The limit ends the pause of a peer whose store is full.
		began := time.Now()
		publish := func() bool { return time.Since(began) >= maxWait || m.pause.publishPowerOn(ctx, file) == nil }
		if !delay.Until(ctx, checkInterval, publish) {
			return
		}
	}
	if ctx.Err() != nil {
		return
	}
	if err := m.pause.removeFile(file); err != nil {
		m.cfg.Log.Warn("cannot remove the state of the last site power-off", "err", err)
	}
}

// awaitQuorum also returns when ctx ends, or when a cancellation or another power-off replaces the file.
func (m *Manager) awaitQuorum(ctx context.Context, file *powerOnFile) {
	peers, err := openTargets(m.cfg.PKI, file.Peers)
	if err != nil {
		m.cfg.Log.Warn("cannot start the other peers; switch them on by hand", "err", err)
	}
	starter := newStarter(m.cfg.Log)
	defer starter.stop()
	starting, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for began := time.Now(); m.pause.file.Load() == file && !m.hasQuorum(ctx) && delay.Sleep(ctx, pollInterval); {
		if time.Since(began) >= joinTime {
			starter.setTargets(starting, peers, nil)
		}
	}
}

func (m *Manager) hasQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return m.cfg.Records.ReadIndex(ctx) == nil
}

// Lead starts the hosts after a power-off and ends the pause. The leader runs it until ctx ends.
func (m *Manager) Lead(ctx context.Context) error {
	changed := m.cfg.Records.Changes(ctx, keyPrefix)
	for {
		var again <-chan time.Time
		if record, version, valid := m.pause.read(); version.Revision != 0 {
			if !valid {
				_ = m.pause.deleteRecord(ctx, version) // The next round repeats it.
			} else if control, err := m.cfg.Power(); err == nil {
				m.awaitHosts(ctx, control, record, version)
			}
			again = time.After(checkInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// awaitHosts returns when the given version of the pause has ended or changed, or while the site is powering off.
func (m *Manager) awaitHosts(ctx context.Context, control *power.Hosts, record pauseRecord, version records.Version) {
	starter := newStarter(m.cfg.Log)
	defer starter.stop()
	expected, saved := m.pause.expected(), m.pause.wait()
	began, lastMissing, earlierWait := time.Now(), time.Now(), saved.Elapsed
	var targets map[string]power.Target
	var targetsRead time.Time
	for pause := time.Duration(0); delay.Sleep(ctx, pause); pause = checkInterval {
		if _, current, _ := m.pause.read(); current != version || m.poweringOff() {
			return
		}
		if time.Since(targetsRead) >= machineRefreshInterval {
			if current, err := m.targets(ctx); err == nil && len(current) > 0 {
				targets, targetsRead = current, time.Now()
			}
		}
		hosts, err := m.hostsWith(ctx, targets)
		if err != nil {
			continue // It cannot fail once the Node cache has synced.
		}
		// Before a peer has booted, Ready nodes may still be stopping their pods without this leader knowing it.
		missing := missingHosts(hosts, expected, record.PoweredOn && time.Since(began) > m.cfg.NodeGracePeriod+time.Minute)
		if record.PoweredOn {
			starter.setTargets(ctx, targetsToStart(missing, expected), control.Nodes())
		}
		wait := waitRecord{Elapsed: earlierWait + time.Since(began)}
		if len(missing) > 0 {
			wait.Missing, lastMissing = summarize(hostNames(missing)), time.Now()
		}
		if wait.Elapsed >= maxWait || time.Since(lastMissing) >= settleTime {
			m.finishPowerOn(ctx, version, wait)
		} else if wait.Missing != saved.Missing || wait.Elapsed-saved.Elapsed >= saveInterval {
			if m.pause.write(ctx, map[string]any{waitKey: wait}, version) == nil {
				saved = wait
			}
		}
	}
}

func (m *Manager) finishPowerOn(ctx context.Context, version records.Version, wait waitRecord) {
	if err := m.pause.deleteRecord(ctx, version); err != nil {
		m.cfg.Log.Warn("cannot end the pause after the site power-off; retrying", "err", err)
		return
	}
	m.cfg.Log.Info("resuming evictions, fencing, autoscaling and upgrades after the site power-off", "missing", wait.Missing)
	if wait.Missing == "" {
		m.cfg.Record("All hosts are back after the power-off of the site")
		return
	}
	m.cfg.Record(fmt.Sprintf("Stopped waiting for %s after the power-off of the site", wait.Missing))
}

// targetsToStart leaves out the hosts that have booted since the power-off, because one may be off again on purpose.
func targetsToStart(missing []host, expected bootIDs) (targets []power.Target) {
	for _, h := range missing {
		if h.target != nil && !h.voting && h.bootID() == expected[h.name] {
			targets = append(targets, *h.target)
		}
	}
	return targets
}

func hostNames(hosts []host) (names []string) {
	for _, h := range hosts {
		names = append(names, h.name)
	}
	return names
}
