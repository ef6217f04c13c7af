package storespace

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

const (
	// maxAmplification is the memory that a stored byte is assumed to need until a garbage collection has measured it.
	maxAmplification = 16
	// Forced collections take at most one part in collectionDutyCycle of the time.
	collectionDutyCycle = 10
	// pollGrowth is the growth of the store, in bytes, after which the other peers are asked before checkInterval is over.
	pollGrowth = 1 << 20
)

// Process is the memory of this process.
type Process struct {
	// Live returns the bytes in use at the last garbage collection, and the number of that collection.
	Live func() (bytes int64, collection uint64)
	// Capacity returns the memory of the host or cgroup in bytes, or 0 if it is unknown.
	Capacity func() uint64
	// Collect runs a garbage collection.
	Collect func()
}

// MemoryMonitor compares the highest memory use of any peer with the memory of the smallest one. All peers hold the same
// objects, and any of them may become the leader. It measures the heap, because a decoded and indexed object can take
// many times its stored size. All exported fields are required.
//
// The largest heap does not count if it is a follower's. The leader holds all objects and the controllers' caches too,
// so objects cannot be the cause of that follower's excess, and refusing them would not help it.
type MemoryMonitor struct {
	Process Process
	Store   *store.Store
	Self    raftfsm.PeerID
	Name    string // of this peer
	Status  func(context.Context) raftfsm.Status
	Log     *slog.Logger

	crds     crdCosts // not the Guard's, which is locked during a write
	unserved atomic.Pointer[unservedCRDs]

	mu     sync.Mutex
	others map[raftfsm.PeerID]peerMemory
	leader raftfsm.PeerID // at the last poll
}

type peerMemory struct {
	raftfsm.MemoryUsage
	name string
}

// Local returns this peer's usage, for the other peers.
func (m *MemoryMonitor) Local() raftfsm.MemoryUsage {
	live, _ := m.Process.Live()
	return raftfsm.MemoryUsage{Used: live, Capacity: int64(m.Process.Capacity())}
}

func (m *MemoryMonitor) usage() usage {
	self := peerMemory{m.Local(), m.Name}
	u := usage{MemoryUsage: self.MemoryUsage, smallestPeer: m.Name, storeSize: m.Store.Size()}
	m.mu.Lock()
	defer m.mu.Unlock()
	largest, second := self, peerMemory{}
	for _, other := range m.others {
		if other.Used > largest.Used {
			largest, second = other, largest
		} else if other.Used > second.Used {
			second = other
		}
		if other.Capacity > 0 && (other.Capacity < u.Capacity || u.Capacity == 0) {
			u.Capacity, u.smallestPeer = other.Capacity, other.name
		}
	}
	leader := m.others[m.leader]
	if m.leader == m.Self {
		leader = self
	}
	u.largestHeap = largest
	if leader.Used > 0 && leader.Used < largest.Used {
		largest = second
	}
	u.Used, u.countedPeer = largest.Used, largest.name
	return u
}

// Run keeps the measurements current until ctx ends.
func (m *MemoryMonitor) Run(ctx context.Context) error {
	var (
		collector  collectionTrigger
		polledAt   time.Time
		polledSize int64
		refusing   bool
	)
	delay.Repeat(ctx, time.Second, func() {
		u := m.usage()
		collector.collectIfDue(m.Process, u)
		if u.pressure() != noPressure || u.storeSize-polledSize > pollGrowth || time.Since(polledAt) >= checkInterval {
			m.poll(ctx)
			polledAt, polledSize = time.Now(), u.storeSize
		}
		if now := u.pressure() != noPressure; now != refusing {
			if refusing = now; refusing {
				m.Log.Error("refusing new and growing objects", "reason", u.shortage())
			} else {
				m.Log.Info("accepting new objects again")
			}
		}
	})
	return nil
}

func (m *MemoryMonitor) poll(ctx context.Context) {
	status := m.Status(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	others := map[raftfsm.PeerID]peerMemory{}
	for _, p := range status.Peers {
		if !p.Reachable { // The objects must still fit when that peer returns.
			p.Memory.Capacity = m.others[p.Member.ID].Capacity
		}
		if p.Member.ID != m.Self {
			others[p.Member.ID] = peerMemory{p.Memory, p.Member.Name}
		}
	}
	m.others, m.leader = others, status.Leader
}

// collectionTrigger forces a garbage collection when the last one may be on the wrong side of the limit. Go collects
// only when the heap has grown by up to 100%, or after two minutes.
type collectionTrigger struct {
	collection uint64
	seenAt     time.Time
	storeSize  int64 // the lowest since seenAt
	notBefore  time.Time
}

func (c *collectionTrigger) collectIfDue(process Process, u usage) {
	live, collection := process.Live()
	if collection != c.collection {
		c.collection, c.seenAt, c.storeSize = collection, time.Now(), u.storeSize
	}
	c.storeSize = min(c.storeSize, u.storeSize)
	due := live+maxAmplification*(u.storeSize-c.storeSize) >= u.memoryLimit()
	if live >= u.memoryLimit() {
		due = time.Since(c.seenAt) >= checkInterval
	}
	if began := time.Now(); due && u.Capacity > 0 && !began.Before(c.notBefore) {
		process.Collect()
		c.notBefore = began.Add(collectionDutyCycle * time.Since(began))
	}
}

// CheckSpace returns an error while new objects are refused.
func (m *MemoryMonitor) CheckSpace() error {
	if u := m.usage(); u.pressure() != noPressure {
		return errors.New(u.refusal())
	}
	return nil
}

// Warnings reports that objects are refused, or soon will be.
func (m *MemoryMonitor) Warnings() []health.Warning {
	switch u := m.usage(); {
	case u.pressure() != noPressure:
		return []health.Warning{health.New(health.ObjectsRefused, "", u.refusal())}
	case u.Capacity > 0 && u.Used >= u.memoryLimit()/10*9:
		return []health.Warning{health.Newf(health.PeerMemoryLow, u.smallestPeer, "new objects will soon be refused: %s; %s", u.describeMemory(), advice)}
	case u.Capacity > 0 && u.largestHeap.Used >= u.memoryLimit():
		return []health.Warning{health.Newf(health.PeerMemoryLow, u.largestHeap.name,
			"%d MiB are in use on peer %s, but at most %d MiB on the others, and new objects are refused if it becomes the leader: restart its controld",
			u.largestHeap.Used>>20, u.largestHeap.name, u.Used>>20)}
	case u.Capacity > 0:
		return m.crdWarnings(u)
	}
	return nil
}

// Metrics returns the collectors of the memory use and its limit.
func (m *MemoryMonitor) Metrics() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "controld_memory_live_bytes", Help: "Largest live heap among the peers, in bytes."},
			func() float64 { return float64(m.usage().largestHeap.Used) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "controld_memory_limit_bytes", Help: "Live heap at which new objects are refused, in bytes."},
			func() float64 { return float64(m.usage().memoryLimit()) }),
	}
}
