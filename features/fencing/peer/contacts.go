package peer

import (
	"maps"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	// maxContactGap is the longest time between two messages of a witness that does not count as an outage.
	maxContactGap   = 5 * time.Second
	contactLifetime = 2 * fencing.MaxLeaseTime
)

// contact is what one peer has recently heard from and about a node.
type contact struct {
	// From witnessSince to witnessLast, the node's witness has sent reports or answers without a gap.
	witnessSince, witnessLast time.Time
	// requested is when the node last asked for a renewal, whether or not that could be stored.
	requested time.Time
	// reportedSilent is when a witness last reported the node.
	reportedSilent time.Time
	updated        time.Time
}

// contactLog lets a peer tell a node's failure from its own failure to observe the node. Followers keep it too, so that an
// election does not look like an outage.
type contactLog struct {
	mu     sync.Mutex
	byNode map[string]contact
	pruned time.Time
}

func (l *contactLog) get(node string) contact {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byNode[node]
}

func (l *contactLog) update(node string, change func(*contact)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byNode == nil {
		l.byNode = map[string]contact{}
	}
	if time.Since(l.pruned) > contactLifetime {
		maps.DeleteFunc(l.byNode, func(_ string, c contact) bool { return time.Since(c.updated) > contactLifetime })
		l.pruned = time.Now()
	}
	c := l.byNode[node]
	change(&c)
	c.updated = time.Now()
	l.byNode[node] = c
}

func (l *contactLog) witnessHeard(node string) {
	l.update(node, func(c *contact) {
		if time.Since(c.witnessLast) > maxContactGap {
			c.witnessSince = time.Now()
		}
		c.witnessLast = time.Now()
	})
}

// observedFor returns for how long this peer has been in contact with a revocation quorum of a node's witnesses, since
// the node's last renewal through Raft.
func (l *contactLog) observedFor(n nodeLease) time.Duration {
	observed := witnessAnswers{}
	for _, w := range allWitnesses(n.Lease) {
		if c := l.get(w.Node); time.Since(c.witnessLast) <= maxContactGap {
			observed[w.Node] = fencing.WitnessStatus{Silence: time.Since(c.witnessSince)}
		}
	}
	return n.Lease.Silence(n.sinceSync(), observed)
}
