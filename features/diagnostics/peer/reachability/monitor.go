package reachability

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// A round probes at most batchSize nodes, so a pass over 5000 nodes takes 200 seconds.
	roundInterval = 5 * time.Second
	batchSize     = 128
	probeTimeout  = 2 * time.Second
	// healthyInterval is the shortest time between two probes of a node that answers.
	healthyInterval = 30 * time.Second
	// minFailures is the number of consecutive failed probes after which a node is unreachable.
	minFailures = 3
	// restartGrace is how long a node may refuse connections, as it does while noded restarts.
	restartGrace = time.Minute
	// recheckTimeout limits the probes that `controld status` waits for.
	recheckTimeout = 500 * time.Millisecond
)

// target identifies a node at one address, so that a node with a new address starts without failures.
type target struct{ node, address string }

type history struct {
	lastProbe, firstFailure time.Time
	failures                int
	lastError               error
	// unconfirmed is set while the node's readiness dates from before this peer's start, and no probe has succeeded since.
	// After a recovery or an outage, such a node may be long dead, so one failure counts.
	unconfirmed bool
}

func (h history) unreachable() bool {
	if h.unconfirmed {
		return h.failures > 0
	}
	return h.failures >= minFailures && (!errors.Is(h.lastError, syscall.ECONNREFUSED) || h.lastProbe.Sub(h.firstFailure) >= restartGrace)
}

// Monitor probes the Ready nodes from this peer. It is safe for concurrent use.
type Monitor struct {
	nodes    func() []*corev1.Node
	connect  func(ctx context.Context, address string) error
	localIPs func() map[string]bool

	mu      sync.Mutex
	targets map[target]history
	started time.Time // zero unless Run has been called
}

// NewMonitor returns a monitor of the nodes that the function lists.
func NewMonitor(nodes func() []*corev1.Node) *Monitor {
	return &Monitor{nodes: nodes, connect: connect, localIPs: localIPs}
}

// Run probes nodes until ctx is cancelled.
func (m *Monitor) Run(ctx context.Context) error {
	m.mu.Lock()
	m.started = time.Now()
	m.mu.Unlock()
	ticker := time.NewTicker(roundInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			m.syncTargets()
			m.probe(ctx, m.nextBatch(), probeTimeout, m.record)
		}
	}
}

// syncTargets adds the nodes that have become Ready and drops all others, which `controld status` reports already.
func (m *Monitor) syncTargets() {
	nodes := m.nodes()
	m.mu.Lock()
	defer m.mu.Unlock()
	current := make(map[target]history, len(nodes))
	for _, node := range nodes {
		if t := (target{node.Name, kubeletAddress(node)}); t.address != "" && kubenode.IsReady(node) {
			h, known := m.targets[t]
			if reported := kubenode.ReadyCondition(node).LastHeartbeatTime; !known && !reported.IsZero() {
				h.unconfirmed = reported.Time.Before(m.started)
			}
			current[t] = h
		}
	}
	m.targets = current
}

// nextBatch returns the targets that have waited longest. Failing targets take precedence in half of the batch, so that a
// failure is confirmed or cleared quickly in a large cluster too.
func (m *Monitor) nextBatch() []target {
	m.mu.Lock()
	defer m.mu.Unlock()
	var failing, due []target
	for _, t := range slices.SortedFunc(maps.Keys(m.targets), func(a, b target) int { return m.targets[a].lastProbe.Compare(m.targets[b].lastProbe) }) {
		switch h := m.targets[t]; {
		case h.failures > 0 && len(failing) < batchSize/2:
			failing = append(failing, t)
		case time.Since(h.lastProbe) >= healthyInterval:
			due = append(due, t)
		}
	}
	return append(failing, due...)
}

// probe connects to the first batchSize targets in parallel.
func (m *Monitor) probe(ctx context.Context, targets []target, timeout time.Duration, report func(target, error)) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, t := range targets[:min(len(targets), batchSize)] {
		wg.Go(func() { report(t, m.connect(ctx, t.address)) })
	}
	wg.Wait()
}

func (m *Monitor) record(t target, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.targets[t]
	h.lastProbe, h.lastError = time.Now(), err
	if err == nil {
		h.failures, h.unconfirmed = 0, false
	} else if h.failures++; h.failures == 1 {
		h.firstFailure = h.lastProbe
	}
	m.targets[t] = h
}

// doubtful returns the targets that this peer cannot reach, and those that are unconfirmed.
func (m *Monitor) doubtful() []target {
	m.mu.Lock()
	defer m.mu.Unlock()
	var found []target
	for t, h := range m.targets {
		if h.unreachable() || h.unconfirmed {
			found = append(found, t)
		}
	}
	return found
}

// recheck clears the failures of unreachable targets that answer now, and probes the unconfirmed ones.
func (m *Monitor) recheck(ctx context.Context) {
	m.mu.Lock()
	running := !m.started.IsZero()
	m.mu.Unlock()
	if running { // A test restore must not contact the nodes.
		m.syncTargets()
	}
	if ctx.Err() != nil { // The probes would fail without any fault of a node.
		return
	}
	m.probe(ctx, m.doubtful(), recheckTimeout, func(t target, err error) {
		m.mu.Lock()
		unconfirmed := m.targets[t].unconfirmed
		m.mu.Unlock()
		if err == nil || unconfirmed {
			m.record(t, err)
		}
	})
}

func connect(ctx context.Context, address string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if dialErr, ok := errors.AsType[*net.OpError](err); ok {
		return dialErr.Err // the callers name the address themselves
	}
	if err != nil {
		return err
	}
	return conn.Close()
}

func localIPs() map[string]bool {
	ips := map[string]bool{}
	addresses, _ := net.InterfaceAddrs() // without them, a node on this host counts as reachable
	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok {
			ips[network.IP.String()] = true
		}
	}
	return ips
}

// kubeletAddress returns HOST:PORT of a node's kubelet API, or "" if the node reports none.
func kubeletAddress(node *corev1.Node) string {
	port := int(node.Status.DaemonEndpoints.KubeletEndpoint.Port)
	for _, address := range node.Status.Addresses {
		if address.Type == corev1.NodeInternalIP && port > 0 && net.ParseIP(address.Address).IsGlobalUnicast() {
			return hostport.Join(address.Address, port)
		}
	}
	return ""
}
