package fencing

import (
	"slices"
	"time"
)

func (m *model) commit(lease Lease) { m.record, m.version = lease, m.version+1 }

func (m *model) serveSync(req SyncRequest) (SyncResponse, error) {
	current, leaseTime := m.record, m.leaseTime
	if m.pickOldPeer() {
		current, leaseTime = m.readByOldPeer(), 0
		req.Armed, req.ArmedFor = req.Armed || m.oldPeerSeesArmed && req.IsArmed(), 0
	}
	next, write, err := Sync(current, req, m.wantedWitnesses(), m.newID())
	if write {
		if next.ID == m.record.ID && next.WitnessVersion != m.record.WitnessVersion {
			m.seen["witness change"]++
		}
		if next.ID == m.record.ID && m.record.IsArmed() && !next.IsArmed() {
			m.seen["release"]++
		}
		m.commit(next)
	}
	return SyncResponse{Lease: next, LeaseTime: leaseTime}, err
}

func (m *model) pickOldPeer() bool { return m.rand.IntN(modelPeers) < m.oldPeers }

// readByOldPeer returns the record without the field that release 29571a3 drops when it decodes it.
func (m *model) readByOldPeer() Lease {
	lease := m.record
	lease.ArmedFor = 0
	return lease
}

// modelLeader acts on a copy of the record, which may be stale.
type modelLeader struct {
	m       *model
	clock   clock
	stopped bool
	old     bool // whether it runs release 29571a3
	lease   Lease
	version int
	seenAt  time.Duration
	answers map[string]WitnessStatus
}

func (m *model) startLeader() {
	l := &modelLeader{m: m, old: m.pickOldPeer(), clock: m.newClock(), answers: map[string]WitnessStatus{}}
	m.leader = l
	m.repeat(500*time.Millisecond, func() bool {
		if !m.oneIn(4) {
			l.read()
		}
		l.step()
		return !l.stopped
	})
}

func (l *modelLeader) read() {
	if r := l.m.record; r.ID != l.lease.ID || r.Sequence != l.lease.Sequence {
		l.seenAt, l.answers = l.clock(), map[string]WitnessStatus{}
	}
	l.lease, l.version = l.m.record, l.m.version
	if l.old {
		l.lease = l.m.readByOldPeer()
	} else if l.m.leaderWaitsForSetting && l.lease.IsRevoked() {
		l.lease.ArmedFor = l.m.leaseTime
	}
	if l.m.ignorePreviousWitnesses {
		l.lease.PreviousWitnesses = nil
	}
}

// update commits a change after a delay, unless the record has changed since the leader read it.
func (l *modelLeader) update(unconditional bool, change func(*Lease)) {
	lease, version := l.lease, l.version
	l.m.after(l.m.latency(), func() {
		if version == l.m.version || unconditional {
			change(&lease)
			l.m.commit(lease)
		}
	})
}

func (l *modelLeader) seesRevoked() bool {
	if l.old && !l.m.oldLeaderSeesRevoked {
		return l.lease.State == Revoked
	}
	return l.lease.IsRevoked()
}

func (l *modelLeader) expiredAfter() time.Duration {
	if l.m.noDriftAllowance {
		return l.lease.LeaseTime() + l.m.margin
	}
	return ExpiredAfter(l.lease.LeaseTime()) - Margin + l.m.margin
}

func (l *modelLeader) step() {
	m, sinceSync := l.m, l.clock()-l.seenAt
	switch {
	case l.lease.Revocable() && sinceSync >= SuspectAfter:
		l.askWitnesses()
		// Safety must not depend on the reason for a revocation, so some have none.
		if l.lease.Silence(sinceSync, l.answers) >= Duration || m.lossy && m.oneIn(100) {
			l.update(m.unconditionalRevocation, (*Lease).Revoke)
		}
	case l.seesRevoked():
		l.askWitnesses()
		if l.lease.FinalSilence(sinceSync, l.answers) >= l.expiredAfter() {
			l.fence("fenced by lease")
		} else if m.node.off && m.now-m.node.offSince >= maxWriteDelay && m.oneIn(8) {
			l.fence("fenced by BMC")
		}
	case len(l.lease.Deleting) > 0 && m.oneIn(3):
		if m.pod != nil && slices.Contains(l.lease.Deleting, m.pod.uid) {
			m.pod = nil
		}
		l.update(false, func(r *Lease) { r.Deleting = nil })
	}
}

func (l *modelLeader) fence(proof string) {
	m := l.m
	l.update(false, func(r *Lease) {
		m.seen[proof]++
		if r.ArmedFor > 0 {
			m.seen["fenced with a longer lease time"]++
		}
		if l.old {
			m.seen["fenced by an old leader"]++
		}
		r.State = Fenced
		if m.pod != nil && (m.ignoreExemptions || !slices.Contains(r.Exempt, m.pod.uid)) {
			r.Deleting, m.pod.replaced = []string{m.pod.uid}, true
		}
	})
}

func (l *modelLeader) askWitnesses() {
	m, answers, revoke := l.m, l.answers, l.seesRevoked()
	lease := LeaseRef{Node: modelNodeName, Lease: l.lease.ID}
	for _, ref := range slices.Concat(l.lease.Witnesses, l.lease.PreviousWitnesses) {
		m.send(peerHost, hostOf(ref), func() {
			w := m.witnesses[hostOf(ref)]
			if revoke {
				if state := w.Revoke(lease); !m.witnessForgetsRevoked {
					w.disk = state
				}
			}
			status := w.Status(lease, w.clock())
			m.send(hostOf(ref), peerHost, func() { answers[ref.Node] = status })
		})
	}
}
