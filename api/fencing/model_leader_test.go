package fencing

import (
	"slices"
	"time"
)

func (m *model) commit(lease Lease) { m.record, m.version = lease, m.version+1 }

func (m *model) serveSync(req SyncRequest) (SyncResponse, error) {
	next, write, err := Sync(m.record, req, m.wantedWitnesses(), m.newID())
	if write {
		if next.ID == m.record.ID && next.WitnessVersion != m.record.WitnessVersion {
			m.seen["witness change"]++
		}
		if next.ID == m.record.ID && m.record.IsArmed() && !next.IsArmed() {
			m.seen["release"]++
		}
		m.commit(next)
	}
	return SyncResponse{Lease: next, LeaseTime: m.leaseTime}, err
}

// modelLeader acts on a copy of the record, which may be stale.
type modelLeader struct {
	m       *model
	clock   clock
	stopped bool
	lease   Lease
	version int
	seenAt  time.Duration
	answers map[string]WitnessStatus
}

func (m *model) startLeader() {
	l := &modelLeader{m: m, clock: m.newClock(), answers: map[string]WitnessStatus{}}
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
	if l.m.leaderWaitsForSetting && l.lease.IsRevoked() {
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
	case l.lease.IsRevoked():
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
		r.State = Fenced
		if m.pod != nil && (m.ignoreExemptions || !slices.Contains(r.Exempt, m.pod.uid)) {
			r.Deleting, m.pod.replaced = []string{m.pod.uid}, true
		}
	})
}

func (l *modelLeader) askWitnesses() {
	m, answers, revoke := l.m, l.answers, l.lease.IsRevoked()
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
