package fencing

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"time"
)

const (
	scheduleLength = 90 * time.Second
	// maxWriteDelay and clockSpread are the assumptions of decision 0034.
	maxWriteDelay = 2300 * time.Millisecond
	clockSpread   = 0.10
)

// Hosts 0 to witnessHosts-1 are possible witnesses.
const (
	witnessHosts = 6
	holderHost   = witnessHosts
	peerHost     = witnessHosts + 1
)

// model is a discrete-event simulation of one node with one pod, its witnesses and the control plane. The store is a
// linearizable register, which test/suites/linearizability checks for the real one. The pod's replacement is assumed to write
// from the instant at which the leader may delete the pod.
type model struct {
	variant
	rand      *rand.Rand
	seen      map[string]int
	violation string

	now      time.Duration
	events   []event // The next event is last.
	ids      int
	lossy    bool
	cutUntil [peerHost + 1][peerHost + 1]time.Duration

	node      *modelNode
	witnesses [witnessHosts]*modelWitness
	wanted    []int
	leader    *modelLeader
	record    Lease
	version   int
	leaseTime time.Duration
	pod       *modelPod // The pod that the API has bound to the node, if any.
}

type event struct {
	at time.Duration
	do func()
}

type modelPod struct {
	uid      string
	replaced bool
}

type clock func() time.Duration

func newModel(seed uint64, v variant, seen map[string]int) *model {
	m := &model{variant: v, rand: rand.New(rand.NewPCG(seed, 0)), seen: seen, lossy: true}
	for i := range m.witnesses {
		m.witnesses[i] = &modelWitness{clock: m.newClock(), disk: WitnessState{ID: m.newID()}}
		m.witnesses[i].start()
	}
	m.changeWitnesses()
	m.changeLeaseTime()
	m.startLeader()
	m.boot()
	return m
}

func (m *model) run(faults []func()) {
	// Each schedule uses a subset of the faults, so that rare combinations of a few kinds become likely.
	m.rand.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	faults = faults[:2+m.rand.IntN(len(faults)-1)]
	for range 4 + m.rand.IntN(20) {
		m.after(m.upTo(scheduleLength), faults[m.rand.IntN(len(faults))])
	}
	for m.now < scheduleLength && m.violation == "" {
		e := m.events[len(m.events)-1]
		m.events, m.now = m.events[:len(m.events)-1], e.at
		e.do()
	}
}

func (m *model) after(d time.Duration, do func()) {
	i := sort.Search(len(m.events), func(i int) bool { return m.events[i].at <= m.now+d })
	m.events = slices.Insert(m.events, i, event{m.now + d, do})
}

// repeat calls do at the interval until it returns false.
func (m *model) repeat(interval time.Duration, do func() bool) {
	m.after(interval, func() {
		if do() {
			m.repeat(interval, do)
		}
	})
}

func (m *model) upTo(d time.Duration) time.Duration { return time.Duration(m.rand.Int64N(int64(d))) }

func (m *model) oneIn(n int) bool { return m.rand.IntN(n) == 0 }

func (m *model) newID() string {
	m.ids++
	return strconv.Itoa(m.ids)
}

func (m *model) newClock() clock {
	offset, rate := m.upTo(time.Hour), 1-clockSpread*float64(m.rand.IntN(3))/2
	return func() time.Duration { return offset + time.Duration(float64(m.now)*rate) }
}

func (m *model) latency() time.Duration {
	if m.lossy && m.oneIn(15) {
		return m.upTo(15 * time.Second)
	}
	return m.upTo(50 * time.Millisecond)
}

func (m *model) send(from, to int, deliver func()) {
	if m.now < m.cutUntil[from][to] || m.lossy && m.oneIn(20) {
		return
	}
	m.after(m.latency(), deliver)
}

// write sends one write of the pod to the storage, which no partition affects.
func (m *model) write(pod *modelPod) {
	m.after(m.upTo(maxWriteDelay), func() {
		if pod.replaced {
			m.violation = fmt.Sprintf("at %v, a write of pod %s arrived after its replacement had started", m.now, pod.uid)
		}
	})
}

func (m *model) allFaults() []func() {
	return []func(){
		m.isolateHolder, m.partition, m.pauseHolder, m.reboot, m.restartWitness, m.changeWitnesses,
		m.changeLeader, m.stopControlPlane, m.restore, m.toggleRelease, m.toggleExemption,
		m.changeLeaseTime, m.loseHolder,
	}
}

// isolateHolder cuts all of the holder's links, which then heal at different times.
func (m *model) isolateHolder() {
	m.seen["partition"]++
	length := m.upTo(15 * time.Second)
	for host := range m.cutUntil {
		m.cutUntil[holderHost][host] = m.now + length + m.upTo(15*time.Second)
	}
}

// partition cuts random links in one direction.
func (m *model) partition() {
	m.seen["partition"]++
	until := m.now + m.upTo(30*time.Second)
	for from := range m.cutUntil {
		for to := range m.cutUntil {
			if m.oneIn(3) {
				m.cutUntil[from][to] = until
			}
		}
	}
}

func (m *model) stopControlPlane() {
	until := m.now + m.upTo(time.Minute)
	for host := range m.cutUntil {
		m.cutUntil[host][peerHost], m.cutUntil[peerHost][host] = until, until
	}
}

// pauseHolder stops the agent while the pod keeps running. A restart of the agent looks the same.
func (m *model) pauseHolder() {
	m.seen["pause"]++
	m.node.pausedUntil = m.now + m.upTo(20*time.Second)
}

func (m *model) reboot() {
	if n := m.node; !n.off {
		m.seen["reboot"]++
		n.off, n.offSince = true, m.now
		m.after(maxWriteDelay+m.upTo(20*time.Second), m.boot)
	}
}

func (m *model) restartWitness() {
	w := m.witnesses[m.rand.IntN(witnessHosts)]
	if m.oneIn(4) {
		w.disk = WitnessState{ID: m.newID()}
	}
	w.start()
}

func (m *model) changeWitnesses() { m.wanted = m.rand.Perm(witnessHosts)[:1+m.rand.IntN(MaxWitnesses)] }

// changeLeader starts a new leader. The old one keeps acting for a while.
func (m *model) changeLeader() {
	m.seen["leader change"]++
	old := m.leader
	m.after(m.upTo(10*time.Second), func() { old.stopped = true })
	m.startLeader()
}

func (m *model) restore() {
	m.seen["restore"]++
	if m.pod != nil && m.pod.replaced { // What a restore does to the pod objects is not part of the protocol.
		m.pod = nil
	}
	m.commit(Lease{})
	m.changeLeaseTime() // The snapshot has its own setting.
}

func (m *model) toggleRelease() { m.node.release, m.node.changed = !m.node.release, true }

func (m *model) toggleExemption() { m.node.exempt, m.node.changed = !m.node.exempt, true }

func (m *model) changeLeaseTime() {
	choices := []time.Duration{Duration, Duration, 10 * time.Second, 20 * time.Second, 40 * time.Second}
	m.leaseTime = choices[m.rand.IntN(len(choices))]
}

// loseHolder cuts the holder off for longer than any lease time.
func (m *model) loseHolder() {
	for host := range m.cutUntil {
		m.cutUntil[holderHost][host] = m.now + time.Minute
	}
}
