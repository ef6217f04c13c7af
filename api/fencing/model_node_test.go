package fencing

import (
	"slices"
	"strconv"
	"time"
)

const modelNodeName = "holder"

type modelWitness struct {
	*Witness
	clock clock
	disk  WitnessState
}

func (w *modelWitness) start() { w.Witness = NewWitness(w.disk, w.clock()) }

func hostOf(w WitnessRef) int { return int(w.Node[0] - '0') }

func (m *model) wantedWitnesses() []WitnessRef {
	var refs []WitnessRef
	for _, host := range m.wanted {
		refs = append(refs, WitnessRef{Node: strconv.Itoa(host), ID: m.witnesses[host].disk.ID})
	}
	return refs
}

// modelNode is one boot of the node.
type modelNode struct {
	m                        *model
	holder                   Holder
	clock                    clock
	pod                      *modelPod
	off                      bool
	offSince, pausedUntil    time.Duration
	release, exempt, changed bool
}

func (m *model) boot() {
	n := &modelNode{m: m, holder: Holder{ID: m.newID()}, clock: m.newClock()}
	m.node = n
	m.repeat(RenewInterval, func() bool {
		if !n.off && m.now >= n.pausedUntil {
			n.step()
		}
		return !n.off
	})
	m.repeat(400*time.Millisecond, func() bool {
		if !n.off && n.pod != nil {
			n.write()
		}
		return !n.off
	})
}

// write is the pod and the packet filter, which both work while the agent is paused.
func (n *modelNode) write() {
	if n.holder.Blocked(n.clock()) && !slices.Contains(n.holder.Exempt, n.pod.uid) {
		n.m.seen["blocked write"]++
		return
	}
	if n.holder.Armed {
		n.m.seen["armed write"]++
	}
	n.m.write(n.pod)
}

// receive handles a message as soon as the agent runs.
func (n *modelNode) receive(from int, handle func()) {
	n.m.send(from, holderHost, func() {
		n.m.after(max(0, n.pausedUntil-n.m.now), func() {
			if !n.off {
				handle()
			}
		})
	})
}

func (n *modelNode) step() {
	m, h := n.m, &n.holder
	if h.Cleanup != "" && m.oneIn(2) {
		m.seen["cleanup"]++
		if n.pod != nil && !slices.Contains(h.Exempt, n.pod.uid) {
			n.pod = nil
		}
		h.FinishCleanup(h.Cleanup)
	}
	if n.pod == nil && h.MayStart(n.clock()) { // The node reads its pods again, and may have been given a new one.
		if m.pod == nil {
			m.pod = &modelPod{uid: m.newID()}
		}
		n.pod = m.pod
	}
	n.renew()
	if n.changed || h.Expiry-n.clock() < Duration-2*RenewInterval || m.oneIn(8) {
		n.sync()
	}
}

func (n *modelNode) renew() {
	round, renewed := n.holder.NewRound(n.clock()), 0
	for _, ref := range round.Witnesses {
		n.m.send(holderHost, hostOf(ref), func() {
			w := n.m.witnesses[hostOf(ref)]
			if !w.Renew(modelNodeName, RenewRequest{Lease: round.Lease, WitnessID: ref.ID}, w.clock()).Renewed {
				return
			}
			n.receive(hostOf(ref), func() {
				renewed++
				if n.m.timerStartsAtAnswer {
					round.Start = n.clock()
				}
				if n.holder.Renewed(round, renewed) && !n.release && !n.holder.Armed {
					n.holder.Arm(n.clock())
					n.changed = true
				}
			})
		})
	}
}

func (n *modelNode) sync() {
	var exempt []string
	if n.exempt && n.pod != nil {
		exempt = []string{n.pod.uid}
	}
	sent, req := n.clock(), n.holder.NewRequest(exempt, n.release)
	n.changed = false
	for range 1 + n.m.rand.IntN(2) { // The request may go to several peers.
		n.m.send(holderHost, peerHost, func() {
			if answer, err := n.m.serveSync(req); err == nil {
				n.receive(peerHost, func() { n.applyAnswer(req, answer, sent) })
			}
		})
	}
}

func (n *modelNode) applyAnswer(req SyncRequest, answer SyncResponse, sent time.Duration) {
	n.holder.Synced(req, answer, sent, n.clock())
	if n.m.leaseTimeGrowsAtOnce {
		n.holder.LeaseTime = n.holder.WantedLeaseTime
	}
}
