package diskprovisioner

import (
	"context"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	storagelisters "k8s.io/client-go/listers/storage/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/disks"
)

// Provisioner is the name by which StorageClasses ask for this controller.
const Provisioner = disks.Driver

// workers are many, for each may wait for a node.
const workers = 20

// A claim's key is namespace/name, a volume's its name alone, and a node's has this
// before it.
const nodeKey = "node:" // and a snapshot's has contentKey

type controller struct {
	client     kubernetes.Interface
	dynamic    dynamic.Interface // nil: no snapshots
	disks      Nodes
	claims     corelisters.PersistentVolumeClaimLister
	volumes    corelisters.PersistentVolumeLister
	nodes      corelisters.NodeLister
	classes    storagelisters.StorageClassLister
	drivers    storagelisters.CSIDriverLister
	csiNodes   storagelisters.CSINodeLister
	pods       runtime.PodIndex
	capacities runtime.Index[*storagev1.CSIStorageCapacity] // by node
	onNode     runtime.Index[*corev1.PersistentVolume]      // ours
	queue      runtime.Queue
	said       *runtime.Notices
	clock      clock.PassiveClock
	elapsed    *elapsed.Record

	mu sync.Mutex
	// open are attempts whose outcome nobody knows yet, by the claim's key.
	open map[string]attempt
	// pools are what nodes said last, by node.
	pools map[string][]disks.Pool
	// shunned are nodes, and growths, that were refused to a claim, and when.
	shunned map[types.UID]map[string]time.Time
	// strays are volumes without an object, by node.
	strays map[string]strays
	id     string // the cluster's, once it is known

	refusals       snapshotRefusals
	straySnapshots straySnapshots
}

// attempt is a volume that a node was asked for.
type attempt struct {
	claim *corev1.PersistentVolumeClaim
	class *storagev1.StorageClass
	node  string
	since time.Time
	// written says that the volume has its object.
	written bool
}

// New builds the controller, which asks nodes through nodes, and reads and writes snapshots
// through custom; without the latter there are none.
func New(d runtime.Deps, q runtime.Queue, nodes Nodes, custom dynamic.Interface) (runtime.Controller, error) {
	core, storage := d.Informers.Core().V1(), d.Informers.Storage().V1()
	claims, volumes, classes, csiNodes := core.PersistentVolumeClaims(), core.PersistentVolumes(), storage.StorageClasses(), storage.CSINodes()
	c := &controller{
		client: d.Client, dynamic: custom, disks: nodes, claims: claims.Lister(), volumes: volumes.Lister(), nodes: core.Nodes().Lister(),
		classes: classes.Lister(), drivers: storage.CSIDrivers().Lister(), csiNodes: csiNodes.Lister(),
		queue: q, said: runtime.NewNotices(d.Recorder), clock: d.Clock, elapsed: d.Elapsed,
		open: map[string]attempt{}, pools: map[string][]disks.Pool{}, shunned: map[types.UID]map[string]time.Time{}, strays: map[string]strays{},
	}
	var err error
	if c.pods, err = runtime.NewPodIndex(core.Pods().Informer()); err != nil {
		return runtime.Controller{}, err
	}
	if c.capacities, err = runtime.NewIndex(storage.CSIStorageCapacities().Informer(), "disks-node", func(k *storagev1.CSIStorageCapacity) []string {
		if k.Labels[driverLabel] != disks.Driver || k.NodeTopology == nil {
			return nil
		}
		return []string{k.NodeTopology.MatchLabels[disks.TopologyKey]}
	}); err != nil {
		return runtime.Controller{}, err
	}
	if c.onNode, err = runtime.NewIndex(volumes.Informer(), "disks-node", func(v *corev1.PersistentVolume) []string {
		if !isOurs(v) {
			return nil
		}
		return []string{nodeOf(v)}
	}); err != nil {
		return runtime.Controller{}, err
	}
	// What is to go waits for its node.
	seeVolumes := func(node string) {
		for _, v := range c.onNode.Get(node) {
			if fateOf(v) == deleted {
				q.Add(v.Name)
			}
		}
	}
	seeNode := func(name string) {
		q.Add(nodeKey + name)
		seeVolumes(name)
	}
	var background []func(context.Context) error
	if custom != nil {
		background = append(background, c.watchSnapshots)
	}
	return runtime.Controller{
		Workers:    workers,
		Background: background,
		Sources: []runtime.Source{
			runtime.On(claims.Informer(), runtime.Handlers[*corev1.PersistentVolumeClaim]{
				Add:    c.seeClaim,
				Update: func(_, n *corev1.PersistentVolumeClaim) { c.seeClaim(n) },
				Delete: func(claim *corev1.PersistentVolumeClaim) {
					c.said.Forget(claim.UID)
					c.forgive(claim)
					q.Add(claim.Namespace + "/" + claim.Name)
				},
			}),
			runtime.On(volumes.Informer(), runtime.Handlers[*corev1.PersistentVolume]{
				Add: c.seeVolume,
				Update: func(o, n *corev1.PersistentVolume) {
					if fateOf(o) != fateOf(n) {
						c.seeVolume(n)
					}
				},
				Delete: func(v *corev1.PersistentVolume) { c.said.Forget(v.UID) },
			}),
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{
				Add: func(n *corev1.Node) {
					seeVolumes(n.Name)
					if len(c.capacities.Get(n.Name)) == 0 {
						q.Add(nodeKey + n.Name)
					} else {
						q.AddAfter(nodeKey+n.Name, c.pause()) // an earlier leader has asked it
					}
				},
				Update: func(o, n *corev1.Node) {
					if ready(o) != ready(n) {
						seeNode(n.Name)
					}
				},
				Delete: func(n *corev1.Node) { seeNode(n.Name) },
			}),
			runtime.On(csiNodes.Informer(), runtime.Handlers[*storagev1.CSINode]{
				Add: func(n *storagev1.CSINode) {
					if serves(n) && len(c.capacities.Get(n.Name)) == 0 {
						q.Add(nodeKey + n.Name)
					}
				},
				Update: func(o, n *storagev1.CSINode) {
					if serves(o) != serves(n) {
						q.Add(nodeKey + n.Name)
					}
				},
			}),
			runtime.On(classes.Informer(), runtime.Handlers[*storagev1.StorageClass]{Add: c.seeClass, Delete: c.seeClass}),
			runtime.On(core.Pods().Informer(), runtime.Handlers[*corev1.Pod]{Add: c.seePod, Update: func(o, n *corev1.Pod) {
				if unschedulable(o) != unschedulable(n) {
					c.seePod(n)
				}
			}, Delete: func(pod *corev1.Pod) { c.said.Forget(pod.UID) }}),
		},
		Synced:    []cache.InformerSynced{storage.CSIStorageCapacities().Informer().HasSynced, storage.CSIDrivers().Informer().HasSynced},
		Reconcile: c.reconcile,
		Explain:   c.explain,
	}, nil
}

func (c *controller) seeClaim(claim *corev1.PersistentVolumeClaim) {
	if claim.Status.Phase != corev1.ClaimBound || grows(claim) {
		c.queue.Add(claim.Namespace + "/" + claim.Name)
	}
}

func (c *controller) seeVolume(v *corev1.PersistentVolume) {
	if isOurs(v) && fateOf(v) != kept {
		c.queue.Add(v.Name)
	}
}

// seeClass asks nodes again, because capacities are told by class, and queues the claims that wait for the class.
func (c *controller) seeClass(class *storagev1.StorageClass) {
	if class.Provisioner != disks.Driver {
		return
	}
	claims, _ := c.claims.List(everything) // a cache has no errors
	for _, claim := range claims {
		if volume.GetPersistentVolumeClaimClass(claim) == class.Name {
			c.seeClaim(claim)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for node := range c.pools {
		c.queue.Add(nodeKey + node)
	}
}

// seePod has the claims of a pod looked at that finds no node, for want of room, maybe; and those that were refused
// something before, so that the pod hears of it.
func (c *controller) seePod(pod *corev1.Pod) {
	if pod.Status.Phase != corev1.PodPending {
		return
	}
	for _, name := range runtime.ClaimNames(pod) {
		claim, err := c.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
		if unschedulable(pod) || err == nil && c.said.Warning(claim.UID) != "" {
			c.queue.Add(pod.Namespace + "/" + name)
		}
	}
}

func unschedulable(pod *corev1.Pod) bool {
	for _, cond := range pod.Status.Conditions {
		if cond.Type == corev1.PodScheduled {
			return cond.Status == corev1.ConditionFalse && cond.Reason == corev1.PodReasonUnschedulable
		}
	}
	return false
}

func isOurs(v *corev1.PersistentVolume) bool {
	return v.Spec.CSI != nil && v.Spec.CSI.Driver == disks.Driver
}

func (c *controller) reconcile(ctx context.Context, key string) (time.Duration, error) {
	if node, ok := strings.CutPrefix(key, nodeKey); ok {
		return c.reconcileNode(ctx, node)
	}
	if snapshot, ok := strings.CutPrefix(key, contentKey); ok {
		return c.reconcileSnapshot(ctx, snapshot)
	}
	namespace, name, err := runtime.SplitKey(key)
	if err != nil {
		return 0, err
	}
	if namespace == "" {
		return c.reconcileVolume(ctx, name)
	}
	claim, err := c.claims.PersistentVolumeClaims(namespace).Get(name)
	if err != nil && !apierrors.IsNotFound(err) {
		return 0, err
	}
	if err := c.abandon(ctx, key, claim); err != nil {
		return 0, err
	}
	switch {
	case claim == nil:
		return 0, nil
	case claim.Spec.VolumeName != "":
		return c.expand(ctx, claim)
	}
	return c.provision(ctx, key, claim)
}

// tell makes events on a claim and on the pods that wait for it.
func (c *controller) tell(claim *corev1.PersistentVolumeClaim, kind, reason, message string) {
	c.said.Say(claim, kind, reason, message)
	if kind != corev1.EventTypeWarning {
		return
	}
	for _, pod := range c.pods.Naming(claim.Namespace, claim.Name) { // some may be newer than what the claim was told
		if pod.Status.Phase == corev1.PodPending {
			c.said.SayOf(pod, claim.Name, kind, reason, "claim "+claim.Name+": "+message)
		}
	}
}

// forgetAttempt ends the doubt about what a node did.
func (c *controller) forgetAttempt(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, key)
}

// closeAttempt notes that the volume of an attempt has its object.
func (c *controller) closeAttempt(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.open[key]
	a.written = true
	c.open[key] = a
}

// openAttempt notes that a node is asked for a claim's volume, and returns since when,
// whether that is news, and whether the volume has its object already.
func (c *controller) openAttempt(key string, claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass, node string) (since time.Time, fresh, written bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a, ok := c.open[key]
	if !ok || a.claim.UID != claim.UID || a.node != node {
		a = attempt{claim: claim, class: class, node: node, since: c.clock.Now()}
		c.open[key] = a
		return a.since, true, false
	}
	return a.since, false, a.written
}

// abandon leaves to its deletion what a node may have made for a claim that is gone.
func (c *controller) abandon(ctx context.Context, key string, now *corev1.PersistentVolumeClaim) error {
	c.mu.Lock()
	a, ok := c.open[key]
	c.mu.Unlock()
	if !ok || now != nil && now.UID == a.claim.UID {
		return nil
	}
	if a.written {
		c.forgetAttempt(key)
		return nil
	}
	if err := c.leaveBehind(ctx, a.claim, a.class, a.node); err != nil {
		return err
	}
	c.forgetAttempt(key)
	return nil
}

// shun keeps a claim for a while away from what was refused to it.
func (c *controller) shun(claim *corev1.PersistentVolumeClaim, what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shunned[claim.UID] == nil {
		c.shunned[claim.UID] = map[string]time.Time{}
	}
	c.shunned[claim.UID][what] = c.clock.Now()
}

func (c *controller) shuns(claim *corev1.PersistentVolumeClaim, what string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.shunned[claim.UID][what]
	return ok && c.clock.Since(at) < later
}

func (c *controller) forgive(claim *corev1.PersistentVolumeClaim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.shunned, claim.UID)
}
