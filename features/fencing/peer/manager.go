package peer

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	coreinformers "k8s.io/client-go/informers/core/v1"
	storageinformers "k8s.io/client-go/informers/storage/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
	"github.com/tripod-cluster/tripod/internal/records"
)

var errNotReady = errors.New("this peer has not synced its caches yet: see `controld status`")

// Config holds the dependencies of a Manager. All fields except Paused are required.
type Config struct {
	Records   records.Store
	ClusterID func() uint64
	// PeerMatcher returns a function that reports whether a node's host is currently a peer.
	PeerMatcher func() func(*corev1.Node) bool
	// AskWitness posts a lease to fencing.StatusRoute or fencing.RevokeRoute of a witness.
	AskWitness func(ctx context.Context, witness fencing.WitnessRef, route fencing.WitnessRoute, lease fencing.LeaseRef) (fencing.WitnessStatus, error)
	// ConfirmOff reads a node's BMC, never a cache, and reports whether the host is off. Without a BMC it returns false.
	ConfirmOff func(ctx context.Context, node string) (bool, error)
	Operations *operations.Registry
	// Paused reports whether a site power-off forbids revoking leases.
	Paused func() bool
	Log    *slog.Logger
}

// Manager connects the parts of fencing on one peer. It is safe for concurrent use.
type Manager struct {
	cfg       Config
	leases    *leaseCache
	suspects  suspectList
	contacts  contactLog
	witnesses witnessPoolCache
	monitor   witnessMonitor
	requests  requestLimiter
	metrics   *metrics
	api       atomic.Pointer[kubeAPI]    // nil before Connect
	leader    atomic.Pointer[controller] // nil on a follower
	lastPause atomic.Pointer[time.Time]  // when a pause was last seen, or nil
}

type kubeAPI struct {
	client      kubernetes.Interface
	nodes       coreinformers.NodeInformer
	pods        coreinformers.PodInformer
	podsByNode  cacheindex.Index[*corev1.Pod]
	volumes     coreinformers.PersistentVolumeInformer
	attachments storageinformers.VolumeAttachmentInformer
	informers   []cache.SharedIndexInformer
}

// New returns a Manager. It starts nothing.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg}
	m.metrics = newMetrics(m.Status)
	m.leases = &leaseCache{store: cfg.Records.Local, onLease: m.enqueue, onSettings: func() {
		if c := m.leader.Load(); c != nil {
			c.enqueueAll()
		}
	}}
	return m
}

// Connect gives the manager the Kubernetes API. Call it before the factory starts. The factory should be the API
// server's own, whose caches are already filled when this peer wins an election.
func (m *Manager) Connect(client kubernetes.Interface, factory informers.SharedInformerFactory) (err error) {
	core := factory.Core().V1()
	api := &kubeAPI{client: client, nodes: core.Nodes(), pods: core.Pods(), volumes: core.PersistentVolumes(), attachments: factory.Storage().V1().VolumeAttachments()}
	api.informers = []cache.SharedIndexInformer{api.nodes.Informer(), api.pods.Informer(), api.volumes.Informer(), api.attachments.Informer()}
	if api.podsByNode, err = cacheindex.PodsByNode(api.pods.Informer()); err != nil {
		return err
	}
	m.api.Store(api)
	return nil
}

// Run follows the lease records and probes the witnesses until ctx ends. Every peer runs it.
func (m *Manager) Run(ctx context.Context) error {
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { m.monitorWitnesses(ctx) })
	m.leases.run(ctx)
	return nil
}

func (m *Manager) cachesSynced() bool {
	api := m.api.Load()
	if api == nil {
		return false
	}
	for _, informer := range api.informers {
		if !informer.HasSynced() {
			return false
		}
	}
	return true
}

// checkPaused reports whether fencing is paused, and remembers the time if it is.
func (m *Manager) checkPaused() bool {
	paused := m.cfg.Paused != nil && m.cfg.Paused()
	if paused {
		m.lastPause.Store(new(time.Now()))
	}
	return paused
}

func (m *Manager) enqueue(node string) {
	if c := m.leader.Load(); c != nil {
		c.queue.Add(node)
	}
}

// nodeLease is a Node with its record. The record is empty if it is missing or void.
type nodeLease struct {
	node *corev1.Node
	entry
}

func (m *Manager) leaseOf(node *corev1.Node) nodeLease {
	e := m.leases.get(node.Name)
	if e.NodeUID != node.UID || e.Cluster != m.cfg.ClusterID() {
		e.record = record{}
	}
	return nodeLease{node, e}
}

func (m *Manager) allNodes() []nodeLease {
	nodes, _ := m.api.Load().nodes.Lister().List(labels.Everything()) // Listing a cache cannot fail.
	all := make([]nodeLease, len(nodes))
	for i, node := range nodes {
		all[i] = m.leaseOf(node)
	}
	return all
}

// write stores a record on the condition that it has not changed since it was read.
func (m *Manager) write(ctx context.Context, n nodeLease) error {
	return m.cfg.Records.Write(ctx, map[string]any{n.version.Key: n.record}, n.version)
}

// deleteRecord deletes a record on the condition that it has not changed since it was read.
func (m *Manager) deleteRecord(ctx context.Context, e entry) error {
	if e.version.Revision == 0 {
		return nil
	}
	return m.cfg.Records.Write(ctx, map[string]any{e.version.Key: nil}, e.version)
}

func (e entry) sinceSync() time.Duration { return time.Since(e.renewalSeen) }

// overdue reports whether the holder has missed its periodic request to the control plane.
func (e entry) overdue() bool { return e.sinceSync() > fencing.SyncInterval+5*time.Second }

// fencedAndLimit returns how many nodes count as fenced, and how many may.
func fencedAndLimit(s settings, nodes []nodeLease) (fenced, limit int) {
	total := 0
	for _, n := range nodes {
		if machine.OffOnPurpose(n.node) {
			continue
		}
		total++
		if n.revokedOrFenced() || n.err != nil { // An unreadable record may be that of a fenced node.
			fenced++
		}
	}
	limit, _ = fencingapi.LimitFor(s.maxFenced(), total) // An invalid limit allows no node.
	return fenced, limit
}
