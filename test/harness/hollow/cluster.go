// Package hollow simulates thousands of nodes in one process. Each hollow node has its own certificate and connection,
// and sends the control plane the watches, heartbeats and requests of a real node agent, as a Behavior describes them.
// It runs no containers: a pod starts as fast as the control plane accepts its requests.
//
// The nodes share the machine with what is measured, so they decode only the pods that they start, and keep no caches.
// They do not simulate joining, certificate renewal, volumes, fencing, the kubelet API or response compression, and they
// leave a peer only when it closes the connection.
package hollow

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// concurrentNodes is the number of nodes that register or start at a time.
const concurrentNodes = 32

// Config describes the control plane and the nodes.
type Config struct {
	Behavior Behavior
	Servers  []string // HOST:PORT of each API server
	Roots    *x509.CertPool
	Store    Store
	// Certificate issues the client certificate of a node.
	Certificate func(node string) (tls.Certificate, error)
	// OnPod is called when a node's watch shows a new pending pod, and again when it shows that pod as ready.
	OnPod func(name string, ready bool)
	// OnSettings, if it is set, returns the merge patch that a node sends for its Node when it gets settings, or nil.
	OnSettings func(nodefeed.Settings) []byte
}

// Cluster is a set of hollow nodes. Its methods must not be called concurrently.
type Cluster struct {
	Stats
	// Progress increases whenever a node has registered or started.
	Progress atomic.Int64
	// LeavePodsPending makes the nodes ignore new pods, except for calling Config.OnPod.
	LeavePodsPending atomic.Bool

	cfg    Config
	ctx    context.Context
	nodes  []*node
	size   atomic.Int64 // the length of nodes, for use by the nodes
	quiet  atomic.Bool
	dialer *dialer
	store  storeWriter
}

// New returns a cluster without nodes. The nodes stop when ctx ends.
func New(ctx context.Context, cfg Config) *Cluster {
	return &Cluster{ctx: ctx, cfg: cfg, dialer: newDialer(), store: storeWriter{Store: cfg.Store, batchSize: cfg.Store.RenewalBatchSize, ctx: ctx}}
}

// Len returns the number of nodes.
func (c *Cluster) Len() int { return len(c.nodes) }

// Register adds nodes until there are n. They send only heartbeats until Start.
func (c *Cluster) Register(ctx context.Context, n int) error {
	added, err := c.add(n)
	if err != nil {
		return err
	}
	return c.forEach(ctx, concurrentNodes, added, (*node).register)
}

// add grows the list of nodes to n, and returns the new ones.
func (c *Cluster) add(n int) ([]*node, error) {
	first := len(c.nodes)
	for i := first; i < n; i++ {
		name := testpods.NodeName(i)
		certificate, err := c.cfg.Certificate(name)
		if err != nil {
			return nil, err
		}
		api := &client{dialer: c.dialer, servers: c.cfg.Servers, index: i, userAgent: c.cfg.Behavior.userAgent, pingAfter: c.pingAfter, stats: &c.Stats,
			tls: &tls.Config{RootCAs: c.cfg.Roots, Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}}
		context.AfterFunc(c.ctx, api.disconnect)
		c.nodes = append(c.nodes, &node{cluster: c, behavior: &c.cfg.Behavior, client: api, index: i, name: name})
	}
	c.size.Store(int64(len(c.nodes)))
	return c.nodes[first:], nil
}

func (c *Cluster) pingAfter() time.Duration {
	if c.quiet.Load() {
		return time.Minute
	}
	return c.cfg.Behavior.pingAfter
}

// SetQuiet switches the nodes' periodic requests off or on. Quiet nodes keep their connections and watches, and start
// pods as usual. They send a PING only once a minute, and their Leases are renewed directly in the store.
func (c *Cluster) SetQuiet(quiet bool) {
	c.quiet.Store(quiet)
	for _, n := range c.nodes {
		n.client.reschedulePing()
	}
}

// Pause closes the nodes' watches until Start, so that the cluster can be filled cheaply.
func (c *Cluster) Pause() {
	for _, n := range c.nodes {
		n.pause()
	}
}

// snapshot is the position of a node that knows the current state of the cluster.
type snapshot struct {
	resourceVersion string
	nodeFeed        nodefeed.Position
}

// Start starts the new and the paused nodes, spreads all nodes evenly over the peers, and returns when the new watches
// have synced. If revision is not zero, the nodes behave as if they had been running all along: they watch the
// cluster's Nodes, Services and EndpointSlices from that revision or a later one, without listing them.
func (c *Cluster) Start(ctx context.Context, revision int64) error {
	var position nodefeed.Position
	if revision != 0 && c.cfg.Behavior.nodeFeed {
		if err := c.nodes[0].readNodeFeed(ctx, &position); err != nil {
			return err
		}
	}
	return c.forEach(ctx, concurrentNodes, c.nodes, func(n *node, ctx context.Context) error {
		if n.client.failedOver() {
			n.pause()
			n.client.disconnect()
		}
		if n.stop != nil {
			return nil
		}
		from := snapshot{nodeFeed: position}
		if revision != 0 { // The store may compact the given revision before the last node starts.
			from.resourceVersion = strconv.FormatInt(max(revision, c.store.recentRevision.Load()), 10)
		}
		return n.start(ctx, from)
	})
}

// RestartOne restarts the agent of one running node, and returns when it has listed everything again.
func (c *Cluster) RestartOne(ctx context.Context) error {
	c.nodes[0].stop()
	return c.nodes[0].start(ctx, snapshot{})
}

func (c *Cluster) forEach(ctx context.Context, workers int, nodes []*node, f func(*node, context.Context) error) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for _, n := range nodes {
		if groupCtx.Err() != nil {
			break
		}
		group.Go(func() error {
			defer c.Progress.Add(1)
			return f(n, groupCtx)
		})
	}
	return cmp.Or(group.Wait(), ctx.Err())
}
