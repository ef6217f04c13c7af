// Package podfence is noded's side of fencing. The fencing agent, a separate service, holds the node's lease and cuts
// pods off when it expires. This package:
//
//   - starts the agent and follows its status (manager.go);
//   - tells it the addresses, cgroups and storage servers of all pods (workloads.go);
//   - keeps a pod from mounting volumes and starting containers until the lease covers it (barrier.go);
//   - keeps a pod from being replaced while it mounts a disk that the packet filter may not cover (mount_exemption.go);
//   - removes the pods of a lost lease and their unwritten data (cleanup.go), or else resets the host (reboot.go).
//
// It does nothing while fencing is off. docs/decisions/0034-fencing-by-lease.md has the safety argument.
package podfence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

const (
	callTimeout        = 5 * time.Second
	resyncInterval     = 5 * time.Second
	reconnectInterval  = 200 * time.Millisecond
	agentStartInterval = 5 * time.Second
)

// Agent is the part of agentapi.Client that noded uses.
type Agent interface {
	Status(ctx context.Context, version string) (agentapi.Status, error)
	SetWorkloads(context.Context, agentapi.Workloads) (agentapi.Status, error)
	ReportCleanup(context.Context, agentapi.CleanupReport) (agentapi.Status, error)
}

// Pod is what the node knows about a pod that is assigned to it or has left something on the host.
type Pod struct {
	// Class is nil while the pod's spec is not known.
	Class *podclass.Class
	Name  string
	// Desired means that the pod may still start containers.
	Desired     bool
	Cgroup      string
	Addresses   []netip.Addr
	HostNetwork bool
	Volumes     []discard.Volume
	// UnknownVolumes means that Volumes may be incomplete, because a record of the pod cannot be read.
	UnknownVolumes bool
	// SharedHostPath means that the pod can write to network storage that the host has mounted.
	SharedHostPath bool
}

// Snapshot is the state of the node's pods.
type Snapshot struct {
	Pods map[types.UID]Pod
	// Listed means that the API server has listed the node's pods since noded started.
	Listed bool
	// RuntimeError is set if the container runtime did not answer, so that addresses are missing.
	RuntimeError error
	// Lingers is discard.Host.Lingers.
	Lingers func(discard.Volume) bool
}

// Node gives access to the node's pods.
type Node interface {
	// Snapshot is never called concurrently.
	Snapshot(context.Context) (Snapshot, error)
	// CheckAssigned returns nil if a linearizable read shows that the pod should still run on this node.
	CheckAssigned(context.Context, *v1.Pod) error
	// Kill sends SIGKILL to all processes of a pod, and returns their number.
	Kill(types.UID) int
	// StopSandboxes removes a pod's network interfaces, and makes the pod set everything up again before its next start.
	StopSandboxes(context.Context, types.UID) error
	// ReleaseStorage unmounts and unstages the volumes of stopped pods.
	ReleaseStorage(context.Context, []types.UID) error
	// Changed is called when the Manager's answers may have changed. It must not block.
	Changed()
	// Event records an event about the Node.
	Event(eventType, reason, message string)
}

// Config configures a Manager.
type Config struct {
	// StateDir survives a reboot, and RuntimeDir must not.
	StateDir, RuntimeDir string
	// PodNamespaces is as in discard.Plan.
	PodNamespaces string
	Node          Node
	Agent         Agent
	StartAgent    func(context.Context) error
	// A cleanup that has not finished within CleanupTimeout calls Sync and Reboot, as soon as CheckQuorum returns nil.
	CheckQuorum, Sync func(context.Context) error
	Reboot            func() error
	CleanupTimeout    time.Duration
	Logger            *slog.Logger
}

// Manager connects the pods of a node to its fencing agent. It is safe for concurrent use.
type Manager struct {
	cfg     Config
	metrics *metrics
	active  atomic.Bool   // false while fencing is off
	resync  chan struct{} // wakes Run

	publisher publisher

	mu          sync.Mutex
	annotated   bool // whether the Node says that fencing is on
	seenOff     bool // whether this process has seen the Node with fencing off
	saved       savedState
	records     map[types.UID]*record
	operations  map[*operation]struct{}
	earlyMounts map[types.UID]context.Context // see adoptEarlyMounts
	status      agentapi.Status               // the agent's last answer
	agentErr    error                         // set while the agent does not answer
	publishErr  error
	sentEnabled bool      // the agent exits only after a list that says that fencing is off
	resumed     time.Time // when fenced pods were last known or assumed to be cut off

	cleaning    map[types.UID]bool // the pods that a cleanup is removing
	cleanupStep string
}

var errNoAnswer = errors.New("the fencing agent has not answered yet")

// New returns a Manager that continues from the state of the previous process.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, resync: make(chan struct{}, 1), operations: map[*operation]struct{}{}, agentErr: errNoAnswer}
	m.metrics, m.publisher.turn = newMetrics(m), make(chan struct{}, 1)
	m.earlyMounts = map[types.UID]context.Context{}
	m.saved, m.records = m.load()
	m.annotated = m.saved.enforcing
	m.active.Store(m.annotated)
	if m.annotated { // Pod workers must know of a cleanup before their first step.
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		m.status, m.agentErr = cfg.Agent.Status(ctx, "")
	}
	return m
}

// Active reports whether fencing is on, or is still being turned off.
func (m *Manager) Active() bool { return m.active.Load() }

// ObserveNode takes this node's Node object from a watch.
func (m *Manager) ObserveNode(n *v1.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	on := n.Annotations[fencing.Annotation] == fencing.Enabled
	if m.seenOff = m.seenOff || !on; on != m.annotated {
		m.annotated = on
		m.active.Store(true)
		notify(m.resync)
	}
}

// Run works until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	for ctx.Err() == nil {
		if m.Active() {
			m.serve(ctx)
			m.deactivate(ctx)
			continue
		}
		select {
		case <-ctx.Done():
		case <-m.resync:
		}
	}
}

// serve returns when fencing is off or ctx has ended.
func (m *Manager) serve(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { m.followAgent(ctx) })
	m.reportReboot(ctx)
	for ctx.Err() == nil {
		wait := resyncInterval
		status, complete, err := m.publish(ctx)
		if err != nil || !complete {
			wait = time.Second
		}
		if status.Cleanup != "" {
			m.cleanUp(ctx, status)
		} else if status.Version != "" {
			m.endCleanup()
		}
		if m.finished(complete) {
			return
		}
		select {
		case <-ctx.Done():
		case <-m.resync:
		case <-time.After(wait):
		}
	}
}

// followAgent is the only source of m.status, so that an old answer never replaces a newer one.
func (m *Manager) followAgent(ctx context.Context) {
	var version string
	var started time.Time
	var startErr error
	for {
		status, err := m.cfg.Agent.Status(ctx, version)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, agentapi.ErrNotRunning) {
			if time.Since(started) >= agentStartInterval {
				started, startErr = time.Now(), m.cfg.StartAgent(ctx)
			}
			if startErr != nil {
				err = startErr
			}
		}
		if version = status.Version; m.setStatus(status, err) {
			m.cfg.Node.Changed()
			notify(m.resync)
		}
		if err != nil {
			delay.Sleep(ctx, reconnectInterval)
		}
	}
}

func (m *Manager) setStatus(status agentapi.Status, err error) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mayBeCutOff() {
		m.resumed = time.Now()
	}
	old := m.status
	changed, m.agentErr = (err == nil) != (m.agentErr == nil), err
	if err != nil {
		return changed
	}
	m.status = status
	return changed || epoch(status) != epoch(old) || status.Blocked != old.Blocked || status.Cleanup != old.Cleanup ||
		status.HasWorkloads != old.HasWorkloads || !slices.Equal(status.Exempt, old.Exempt)
}

// mayBeCutOff includes an agent that does not answer, because the packet filter closes without it. The caller holds m.mu.
func (m *Manager) mayBeCutOff() bool { return m.status.Blocked || m.status.Armed && m.agentErr != nil }

// finished reports whether fencing is off and no pod is left that the control plane may have replaced.
func (m *Manager) finished(complete bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.annotated:
		return false
	case !m.saved.enforcing && m.agentErr != nil:
		return true
	case !complete || m.sentEnabled || epoch(m.status) != epochDisabled || m.status.Cleanup != "":
		return false
	}
	for uid, r := range m.records {
		if r.desired && r.Confirmed != epochDisabled && !m.exempt(m.status, uid) {
			return false
		}
	}
	return true
}

func (m *Manager) deactivate(ctx context.Context) {
	if !m.publisher.lock(ctx) {
		return
	}
	defer m.publisher.unlock()
	defer m.cfg.Node.Changed()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.annotated {
		return
	}
	if err := m.removeFiles(); err != nil {
		m.cfg.Logger.Warn("cannot record that fencing is off; after a reboot, pods will wait for the control plane", "err", err)
	}
	m.saved, m.records = savedState{}, map[types.UID]*record{}
	m.status, m.agentErr, m.publishErr = agentapi.Status{}, errNoAnswer, nil
	m.active.Store(false)
}

// Ready returns why the node must not report Ready, or nil.
func (m *Manager) Ready() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.status.Cleanup != "":
		return fmt.Errorf("%w, and is removing its old pods", node.ErrFenced)
	case !m.barrierApplies():
		return nil
	}
	return m.leaseError(m.status)
}

// Problems returns messages for `noded status`.
func (m *Manager) Problems() []string {
	if !m.Active() {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.agentErr != nil {
		return []string{fmt.Sprintf("fencing: %v: see `journalctl -u %s`", m.agentErr, agentapi.Unit)}
	}
	problems := slices.Clone(m.status.Problems)
	if m.cleanupStep != "" {
		problems = append(problems, "the cleanup of the fenced pods is trying to "+m.cleanupStep)
	} else if err := m.leaseError(m.status); err != nil && len(problems) == 0 {
		problems = append(problems, err.Error()+": see `noded fencing status`")
	}
	if m.publishErr != nil {
		problems = append(problems, m.publishErr.Error())
	}
	for i := range problems {
		problems[i] = "fencing: " + problems[i]
	}
	return problems
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
