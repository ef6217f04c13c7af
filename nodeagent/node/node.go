// Package node keeps the Node object of a host: it registers it, tells what
// the host has and how it is, and renews the Lease that says it is alive.
package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes"
	internalapi "k8s.io/cri-api/pkg/apis"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// Version is the Kubernetes version whose behaviour this node has.
const Version = "v1.37.3"

const (
	statusEvery  = 10 * time.Second // how often the host is looked at
	tellEvery    = 5 * time.Minute  // how often an unchanged status is told
	callTimeout  = 10 * time.Second
	registerMost = 7 * time.Second // longest pause between tries to register

	maxStatusRetryDelay = 40 * time.Second
)

// Config of a Manager.
type Config struct {
	Name     string
	Client   kubernetes.Interface
	IPs      func() []netip.Addr
	Capacity v1.ResourceList // overrides
	Reserved v1.ResourceList
	// EvictionHard is what must be left of resources, or there is pressure.
	EvictionHard Thresholds
	Eviction     Eviction
	// PodsMemory and PodsPIDs say what all pods together use now; nil: it is not known.
	PodsMemory, PodsPIDs func() (int64, error)

	Labels     map[string]string
	Taints     []v1.Taint
	MaxPods    int
	DaemonPort int32
	RootDir    string // its file system is the node's ephemeral storage
	Runtime    interface {
		internalapi.RuntimeService
		internalapi.ImageManagerService
	}
	// Health returns why pods cannot run, nil when they can; Network likewise.
	Health  func() error
	Network func() error
	// Sandboxes returns why no new pod can start, or nil. An error makes the node NotReady only if it runs no pod. The
	// function may be nil.
	Sandboxes func() error
	// VolumesInUse are the attached volumes that must not be detached; nil: there are none.
	VolumesInUse func() ([]v1.UniqueVolumeName, error)
	// Offer returns the extended resources that the node has itself, given the capacity that the Node says; may be nil.
	Offer func(told v1.ResourceList) (capacity, allocatable v1.ResourceList)
	// Offered is told, before the Node is taken over, of the resources that an earlier noded offered; may be nil.
	Offered func([]v1.ResourceName)
	// LeaseRenewed is called with the Lease's resource version after each renewal; may be nil.
	LeaseRenewed func(resourceVersion string)
	// Event records an Event about the Node. It must not block, and may be nil.
	Event func(kind, reason, message string)
	Log   *slog.Logger
}

// Manager keeps one Node object.
type Manager struct {
	cfg      Config
	capacity v1.ResourceList

	mu     sync.Mutex
	node   *v1.Node // as the API last told
	told   time.Time
	untold bool  // the API lacks what it was told: somebody deleted the node, or the last try failed
	absent error // why the node is not registered, after the last try
	closed error // why it is not ready, whatever else holds
	ref    *metav1.OwnerReference
	kick   chan struct{}

	criticalProblem string // see SetCriticalProblem

	short   map[v1.NodeConditionType]map[shortageID]time.Time // since when
	pressed map[v1.NodeConditionType]pressureObservation

	heartbeat heartbeat

	rebootEvent     sync.Once
	conditionEvents conditionEvents

	volumes sync.Mutex // held while the API is told which are in use

	imageDirs []string // on the file systems of the images, as the runtime last told; run's goroutine alone changes them, under mu

	// For run's goroutine alone.
	fine       time.Time // when pods could last run here, or since when there is this Manager
	retryAt    time.Time // before this time, only a kick repeats a status update that a peer has failed
	retryDelay time.Duration

	statfs func(string, *unix.Statfs_t) error
}

// New measures the host and makes a Manager.
func New(cfg Config) (*Manager, error) {
	if err := os.MkdirAll(cfg.RootDir, 0o755); err != nil {
		return nil, fmt.Errorf("capacity of this host: %w", err)
	}
	c, err := measure(cfg.RootDir, cfg.MaxPods)
	if err != nil {
		return nil, fmt.Errorf("capacity of this host: %w", err)
	}
	maps.Copy(c, cfg.Capacity)
	delete(c, PID)
	return &Manager{cfg: cfg, capacity: c, kick: make(chan struct{}, 1), fine: time.Now(), statfs: unix.Statfs,
		short: map[v1.NodeConditionType]map[shortageID]time.Time{}, pressed: map[v1.NodeConditionType]pressureObservation{}}, nil
}

// Capacity of the node, with overrides. It must not be changed.
func (m *Manager) Capacity() v1.ResourceList { return m.capacity }

// ForPods is what all pods together may take: capacity without what is reserved.
func (m *Manager) ForPods() v1.ResourceList {
	out := m.capacity.DeepCopy()
	for name, r := range m.cfg.Reserved {
		if q, ok := out[name]; ok {
			out[name] = less(q, r)
		}
	}
	return out
}

// Allocatable is what pods may ask for: they would be evicted for using what must be left. Memory that lies in huge
// pages is offered as those, and not once more.
func (m *Manager) Allocatable() v1.ResourceList {
	out := m.ForPods()
	for name, signal := range map[v1.ResourceName]string{v1.ResourceMemory: memoryAvailable, v1.ResourceEphemeralStorage: "nodefs" + bytesAvailableSuffix} {
		if all, ok := m.capacity[name]; ok {
			forPods := out[name]
			kept := m.cfg.EvictionHard.thresholdForCapacity(signal, uint64(forPods.Value())).absoluteAmount(uint64(all.Value()))
			out[name] = less(forPods, *resource.NewQuantity(int64(kept), resource.BinarySI))
		}
	}
	for name, q := range m.capacity {
		if strings.HasPrefix(string(name), v1.ResourceHugePagesPrefix) {
			out[v1.ResourceMemory] = less(out[v1.ResourceMemory], q)
		}
	}
	return out
}

func less(q, by resource.Quantity) resource.Quantity {
	q = q.DeepCopy()
	q.Sub(by)
	if q.Sign() < 0 {
		q.Set(0)
	}
	return q
}

// Node is the object as the API last told it, or as it will be registered.
func (m *Manager) Node() *v1.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.node != nil {
		return m.node
	}
	n := m.wanted()
	n.Status.Capacity, n.Status.Allocatable = m.capacity, m.Allocatable()
	return n
}

// Told takes the Node as a watch tells it.
func (m *Manager) Told(n *v1.Node) {
	m.recordChanges(n)
	m.mu.Lock()
	defer m.mu.Unlock()
	if markedLost(n) && !markedLost(m.node) {
		m.Kick()
	}
	m.node = n
	// After a restore the Node may be another object of the same name. A Lease that names the old one as its owner
	// would be garbage collected after each renewal.
	if m.ref != nil && m.ref.UID != n.UID {
		m.ref = &metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: n.Name, UID: n.UID}
	}
}

// markedLost reports whether the control plane has set the Node's status to Unknown for a lack of heartbeats.
func markedLost(n *v1.Node) bool {
	return kubenode.ReadyCondition(n).Reason == "NodeStatusUnknown"
}

// Kick makes the status be looked at now.
func (m *Manager) Kick() {
	select {
	case m.kick <- struct{}{}:
	default:
	}
}

// Ref is the object events about the node are attached to.
func (m *Manager) Ref() *v1.ObjectReference {
	return &v1.ObjectReference{Kind: "Node", APIVersion: "v1", Name: m.cfg.Name, UID: types.UID(m.cfg.Name)}
}

// Run registers the node and keeps its status and Lease until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	pause := 200 * time.Millisecond
	for {
		err := m.register(ctx)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return
		}
		m.cfg.Log.Warn("node not registered, will try again", "node", m.cfg.Name, "err", err)
		if !delay.Sleep(ctx, pause) {
			return
		}
		pause = min(2*pause, registerMost)
	}
	m.cfg.Log.Info("node registered", "node", m.cfg.Name)
	var wg sync.WaitGroup
	wg.Go(func() { m.renewLease(ctx) })
	tick := time.NewTicker(statusEvery)
	defer tick.Stop()
	for {
		if err := m.update(ctx); err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("cannot update the node status; retrying", "node", m.cfg.Name, "err", err)
		}
		select {
		case <-ctx.Done():
			wg.Wait()
			return
		case <-tick.C:
		case <-m.kick:
			m.retryAt = time.Time{}
		}
	}
}

// OwnLabels returns the labels that a node puts on itself, given those in noded.yaml.
func OwnLabels(name string, configured map[string]string) map[string]string {
	labels := map[string]string{
		v1.LabelHostname:          name,
		v1.LabelOSStable:          runtime.GOOS,
		v1.LabelArchStable:        runtime.GOARCH,
		"beta.kubernetes.io/os":   runtime.GOOS,
		"beta.kubernetes.io/arch": runtime.GOARCH,
	}
	maps.Copy(labels, configured)
	return labels
}

// wanted is the object with the labels this node puts on itself.
func (m *Manager) wanted() *v1.Node {
	labels := OwnLabels(m.cfg.Name, m.cfg.Labels)
	return &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: m.cfg.Name, Labels: labels, Annotations: map[string]string{controllerManagedAttachAnnotation: "true", lostAfterAnnotation: ""}}, Spec: v1.NodeSpec{Taints: m.cfg.Taints}}
}

// Absent is why the cluster does not have this node, after the last try to register it.
func (m *Manager) Absent() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.absent
}

// register makes the Node, or takes over the one that is there: its taints
// and foreign labels stay.
func (m *Manager) register(ctx context.Context) error {
	err := m.enter(ctx)
	m.mu.Lock()
	m.absent = err
	m.mu.Unlock()
	return err
}

func (m *Manager) enter(ctx context.Context) error {
	nodes := m.cfg.Client.CoreV1().Nodes()
	want := m.wanted()
	m.status(ctx, want)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m.conditionEvents.sending(want)
	got, err := m.recreateDeletedNode(ctx, want)
	if got == nil && err == nil {
		got, err = nodes.Create(ctx, want, metav1.CreateOptions{})
	}
	if apierrors.IsAlreadyExists(err) || apierrors.IsForbidden(err) {
		refused := err
		var cur *v1.Node
		if cur, err = nodes.Get(ctx, m.cfg.Name, metav1.GetOptions{}); err != nil {
			return fmt.Errorf("register node %s: %w", m.cfg.Name, errors.Join(refused, err))
		}
		missing := map[string]string{}
		for k, v := range want.Labels {
			if cur.Labels[k] != v {
				missing[k] = v
			}
		}
		got = cur
		m.conditionEvents.start(cur)
		m.restoreDeviceResources(cur)
		m.recordReboot(cur.Status.NodeInfo.BootID, want.Status.NodeInfo.BootID)
		if grace, asks := cur.Annotations[lostAfterAnnotation]; !asks || len(missing) > 0 || cur.Annotations[controllerManagedAttachAnnotation] != "true" {
			patch, merr := json.Marshal(map[string]any{"metadata": map[string]any{"labels": missing, "annotations": map[string]string{controllerManagedAttachAnnotation: "true", lostAfterAnnotation: grace}}})
			if merr != nil {
				return merr
			}
			if got, err = nodes.Patch(ctx, m.cfg.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}); err != nil {
				return fmt.Errorf("label node %s: %w", m.cfg.Name, err)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("register node %s: %w", m.cfg.Name, err)
	}
	m.conditionEvents.start(&v1.Node{})
	m.recordChanges(got)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.node = got
	m.ref = &metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: got.Name, UID: got.UID}
	return nil
}

// update tells the node's status when it changed, or when it is time.
func (m *Manager) update(ctx context.Context) error {
	m.mu.Lock()
	base, told, untold := m.node, m.told, m.untold
	m.untold = false // somebody may delete the node meanwhile
	m.mu.Unlock()
	want := base.DeepCopy()
	m.status(ctx, want)
	if !untold && same(base, want) && time.Since(told) < tellEvery {
		return nil
	}
	var err error
	postponed := time.Now().Before(m.retryAt)
	if !postponed {
		if err = m.tell(ctx, base, want); isAPIResponse(err) || errors.Is(err, context.DeadlineExceeded) {
			m.retryAt = time.Now().Add(m.retryDelay)
			m.retryDelay = min(2*m.retryDelay+statusEvery, maxStatusRetryDelay)
		} else {
			m.retryDelay = 0
		}
	}
	if postponed || err != nil {
		m.mu.Lock()
		m.untold = true
		m.mu.Unlock()
	}
	return err
}

// tell brings the node's status in the API from base to want.
func (m *Manager) tell(ctx context.Context, base, want *v1.Node) error {
	m.volumes.Lock()
	defer m.volumes.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if in, err := m.volumesInUse(); err == nil { // since the status was made there may be more; where it is not known, the last word stays
		want.Status.VolumesInUse = in
	}
	a, err := json.Marshal(statusPatchFields(base))
	if err != nil {
		return err
	}
	b, err := json.Marshal(statusPatchFields(want))
	if err != nil {
		return err
	}
	patch, err := strategicpatch.CreateTwoWayMergePatch(a, b, v1.Node{})
	if err != nil {
		return fmt.Errorf("status of node %s: %w", m.cfg.Name, err)
	}
	if patch, err = replaceAddresses(patch, want.Status.Addresses); err != nil {
		return err
	}
	m.conditionEvents.sending(want)
	got, err := m.cfg.Client.CoreV1().Nodes().Patch(ctx, m.cfg.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if apierrors.IsNotFound(err) {
		return m.register(ctx) // deleted while we run: see again.go
	}
	if err != nil {
		return fmt.Errorf("status of node %s: %w", m.cfg.Name, err)
	}
	m.mu.Lock()
	m.node, m.told = got, time.Now()
	m.mu.Unlock()
	m.recordChanges(got)
	return nil
}

// replaceAddresses makes a patch set the whole list of addresses: its merge
// key is the type, and a node may have two of one type.
func replaceAddresses(patch []byte, addrs []v1.NodeAddress) ([]byte, error) {
	var p map[string]any
	if err := json.Unmarshal(patch, &p); err != nil {
		return nil, err
	}
	st, ok := p["status"].(map[string]any)
	if !ok {
		return patch, nil
	}
	if _, changed := st["addresses"]; !changed {
		return patch, nil
	}
	delete(st, "$setElementOrder/addresses")
	list := []any{map[string]any{"$patch": "replace"}}
	for _, a := range addrs {
		list = append(list, a)
	}
	st["addresses"] = list
	return json.Marshal(p)
}

// same compares two nodes' status but for heartbeats.
func same(a, b *v1.Node) bool {
	x, y := a.Status.DeepCopy(), b.Status.DeepCopy()
	for _, s := range []*v1.NodeStatus{x, y} {
		for i := range s.Conditions {
			s.Conditions[i].LastHeartbeatTime = metav1.Time{}
		}
	}
	return apiequality.Semantic.DeepEqual(x, y) && reflect.DeepEqual(a.Labels, b.Labels) &&
		a.Annotations[deviceResourcesAnnotation] == b.Annotations[deviceResourcesAnnotation]
}
