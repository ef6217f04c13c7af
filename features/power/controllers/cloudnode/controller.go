package cloudnode

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/features/power"
)

// removalInterval is the minimum time between two removals, and the time between checks of a blocked one.
const removalInterval = 10 * time.Minute

type controller struct {
	deps     runtime.Deps
	hosts    *power.Hosts
	machines *machine.Cache
	nodes    corelisters.NodeLister
	volumes  corelisters.PersistentVolumeLister
	pods     runtime.PodIndex

	removalMu sync.Mutex
	// lastRemoval starts at the controller's start. The interval then holds across leader changes, and nodes have time
	// to report after a restore.
	lastRemoval time.Time
}

// New builds the controller.
func New(d runtime.Deps, q runtime.Queue, hosts *power.Hosts) (runtime.Controller, error) {
	core := d.Informers.Core().V1()
	pods, err := runtime.NewPodIndex(core.Pods().Informer())
	if err != nil {
		return runtime.Controller{}, err
	}
	c := &controller{
		deps: d, hosts: hosts, machines: machine.NewCache(hosts.Machines, q.Add), lastRemoval: d.Clock.Now(),
		nodes: core.Nodes().Lister(), volumes: core.PersistentVolumes().Lister(), pods: pods,
	}
	return runtime.Controller{
		Workers:    2,
		Reconcile:  c.reconcile,
		Background: []func(context.Context) error{c.machines.Run},
		Synced:     []cache.InformerSynced{core.Pods().Informer().HasSynced, core.PersistentVolumes().Informer().HasSynced},
		Sources: []runtime.Source{runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{
			Add: func(node *corev1.Node) {
				if needsProviderID(node) || c.machines.Get(node.Name) != nil {
					q.Add(node.Name)
				}
			},
			Update: func(old, node *corev1.Node) {
				if needsProviderID(node) || isLost(old) != isLost(node) || !maps.Equal(old.Labels, node.Labels) {
					q.Add(node.Name)
				}
			},
		})},
	}, nil
}

func (c *controller) reconcile(ctx context.Context, name string) (time.Duration, error) {
	node, err := c.nodes.Get(name)
	if apierrors.IsNotFound(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	m := c.machines.Get(name)
	if updated := initializedNode(node, m); updated != nil {
		if node, err = c.deps.Client.CoreV1().Nodes().Update(ctx, updated, metav1.UpdateOptions{}); err != nil {
			return 0, fmt.Errorf("set the provider ID and labels of node %s: %w", name, err)
		}
	}
	if wait, candidate := timeUntilRemoval(node, m, c.deps.Elapsed.Since); !candidate || wait > 0 {
		return wait, nil
	}
	return c.remove(ctx, node, m)
}

func (c *controller) remove(ctx context.Context, node *corev1.Node, m *machine.Machine) (time.Duration, error) {
	if !c.removalMu.TryLock() { // The other worker may be waiting for a BMC.
		return time.Minute, nil
	}
	defer c.removalMu.Unlock()
	if wait := removalInterval - c.deps.Clock.Since(c.lastRemoval); wait > 0 {
		return wait, nil
	}
	if blocker := removalBlocker(c.observe(ctx, node, m)); blocker != "" {
		c.deps.Recorder.Eventf(node, corev1.EventTypeWarning, "NodeRemovalBlocked",
			"The Node is not deleted, because %s. If the host is permanently off, run `kubectl delete node %s`", blocker, node.Name)
		return removalInterval, nil
	}
	if current, err := c.hosts.Machines.Get(ctx, m.Name); err != nil || current.ResourceVersion != m.ResourceVersion {
		return time.Minute, runtime.Silent(err)
	}
	c.lastRemoval = c.deps.Clock.Now() // A request that returns an error may still have succeeded.
	unchanged := &metav1.Preconditions{UID: &node.UID, ResourceVersion: &node.ResourceVersion}
	if err := c.deps.Client.CoreV1().Nodes().Delete(ctx, node.Name, metav1.DeleteOptions{Preconditions: unchanged}); err != nil {
		return 0, fmt.Errorf("delete node %s: %w", node.Name, err)
	}
	after := m.Spec.RemoveNodeAfter.Duration
	c.deps.Log.Warn("deleted a Node that was unreachable for longer than its Machine allows", "node", node.Name, "removeNodeAfter", after)
	c.deps.Recorder.Eventf(node, corev1.EventTypeNormal, "DeletingNode", "Deleted the Node, because its host has been unreachable for more than %v", after)
	return 0, nil
}

func (c *controller) observe(ctx context.Context, node *corev1.Node, m *machine.Machine) removalState {
	s := removalState{node: node, power: machine.PowerUnknown}
	if m.Spec.HasBMC() {
		if state, err := c.hosts.Probe(ctx, m, node); err == nil {
			s.power = state
		}
	}
	s.isPeer, s.pods, s.nodes = power.IsPeer(node, c.hosts.Peers()), c.pods.OnNode(node.Name), c.hosts.Nodes()
	s.volumes, _ = c.volumes.List(labels.Everything()) // Listing a cache cannot fail.
	return s
}
