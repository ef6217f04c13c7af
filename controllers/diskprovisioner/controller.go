package diskprovisioner

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	utilcache "k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	storagelisters "k8s.io/client-go/listers/storage/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Provisioner is the provisioner name that StorageClasses use to select this controller.
const Provisioner = disks.Driver

// workers is high because each worker may block on a request to a node.
const workers = 20

// nodeKeyPrefix begins the queue key of a node. A PVC's key is namespace/name, a PV's key is its name, and a snapshot's
// key begins with contentKeyPrefix.
const nodeKeyPrefix = "node:"

type controller struct {
	client        kubernetes.Interface
	dynamic       dynamic.Interface // nil disables snapshots
	nodeClient    Nodes
	restorer      restoreclaim.Restorer // nil disables restores from backup sets
	keptForBackup KeptForBackup         // It may be nil.
	claims        corelisters.PersistentVolumeClaimLister
	volumes       corelisters.PersistentVolumeLister
	nodes         corelisters.NodeLister
	classes       storagelisters.StorageClassLister
	drivers       storagelisters.CSIDriverLister
	csiNodes      storagelisters.CSINodeLister
	pods          runtime.PodIndex
	capacities    runtime.Index[*storagev1.CSIStorageCapacity] // by node
	volumesByNode runtime.Index[*corev1.PersistentVolume]      // this driver's PVs, by node
	queue         runtime.Queue
	events        *runtime.DedupRecorder
	clock         clock.PassiveClock
	elapsedTime   *elapsed.Record
	// lastTrashed has the name of the last volume that this leader has moved to the trash, by the PVC's key.
	lastTrashed *utilcache.LRUExpireCache

	mu sync.Mutex
	// attemptsByClaim holds the CreateVolume calls whose outcome is not known yet, by the PVC's key.
	attemptsByClaim map[string]provisionAttempt
	// poolsByNode holds the storage pools that each node last reported.
	poolsByNode map[string][]disks.Pool
	// backoffStartByClaimAndTarget records, for each PVC, when a node refused to create its volume or an expansion was refused.
	backoffStartByClaimAndTarget map[types.UID]map[string]time.Time
	// orphansByNode holds the volumes that have no PV, by node.
	orphansByNode map[string]nodeOrphans
	clusterUID    string // empty until it has been read

	snapshotRefusals snapshotRefusals
	orphanSnapshots  orphanSnapshots
}

// provisionAttempt is a request to a node to create the volume of a PVC.
type provisionAttempt struct {
	claim     *corev1.PersistentVolumeClaim
	class     *storagev1.StorageClass
	node      string
	startedAt time.Time
	// pvCreated is true once the volume's PV has been created.
	pvCreated bool
	// filling is the created volume while it is filled from a backup set.
	filling *csi.Volume
	// fillingNode is the node that fills it.
	fillingNode string
	// fillFailed is true while the restore waits after a failed job.
	fillFailed bool
	// wasUnfilled is true if the volume had no data when this leader began to fill it.
	wasUnfilled bool
}

// New builds the controller. It calls the nodes' disk drivers through nodes, and reads and writes snapshot objects
// through the dynamic client custom. If custom is nil, snapshots are disabled.
func New(d runtime.Deps, q runtime.Queue, nodes Nodes, custom dynamic.Interface) (runtime.Controller, error) {
	return NewWithRestorer(d, q, nodes, custom, nil)
}

// NewWithRestorer is like New, but the controller also provisions the PVCs that are restored from backup sets.
func NewWithRestorer(d runtime.Deps, q runtime.Queue, nodes Nodes, custom dynamic.Interface, restorer restoreclaim.Restorer) (runtime.Controller, error) {
	return NewWithBackups(d, q, nodes, custom, restorer, nil)
}

// KeptForBackup reports whether a backup still needs the data of a PV whose PVC is gone.
type KeptForBackup func(*corev1.PersistentVolume) (bool, error)

// NewWithBackups is like NewWithRestorer, but the controller also delays the deletion of volumes that a backup needs.
func NewWithBackups(d runtime.Deps, q runtime.Queue, nodes Nodes, custom dynamic.Interface, restorer restoreclaim.Restorer,
	kept KeptForBackup,
) (runtime.Controller, error) {
	core, storage := d.Informers.Core().V1(), d.Informers.Storage().V1()
	claims, volumes, classes, csiNodes := core.PersistentVolumeClaims(), core.PersistentVolumes(), storage.StorageClasses(), storage.CSINodes()
	c := &controller{
		client: d.Client, dynamic: custom, nodeClient: nodes, claims: claims.Lister(), volumes: volumes.Lister(), nodes: core.Nodes().Lister(),
		classes: classes.Lister(), drivers: storage.CSIDrivers().Lister(), csiNodes: csiNodes.Lister(),
		keptForBackup: kept, lastTrashed: utilcache.NewLRUExpireCache(maxLastTrashed),
		restorer: restorer, queue: q, events: runtime.NewDedupRecorder(d.Recorder), clock: d.Clock, elapsedTime: d.Elapsed,
		attemptsByClaim: map[string]provisionAttempt{}, poolsByNode: map[string][]disks.Pool{}, backoffStartByClaimAndTarget: map[types.UID]map[string]time.Time{}, orphansByNode: map[string]nodeOrphans{},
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
	if c.volumesByNode, err = runtime.NewIndex(volumes.Informer(), "disks-node", func(v *corev1.PersistentVolume) []string {
		if !isOwnVolume(v) {
			return nil
		}
		return []string{nodeNameForPV(v)}
	}); err != nil {
		return runtime.Controller{}, err
	}
	// Volumes that are due for deletion may be waiting for this node.
	enqueueDeletions := func(node string) {
		for _, v := range c.volumesByNode.Get(node) {
			if decideVolumeAction(v) == volumeDelete {
				q.Add(v.Name)
			}
		}
	}
	enqueueNode := func(name string) {
		q.Add(nodeKeyPrefix + name)
		enqueueDeletions(name)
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
				Add:    c.enqueueClaim,
				Update: func(_, n *corev1.PersistentVolumeClaim) { c.enqueueClaim(n) },
				Delete: func(claim *corev1.PersistentVolumeClaim) {
					c.events.Forget(claim.UID)
					c.clearBackoff(claim)
					c.adoptRestore(claim)
					q.Add(claim.Namespace + "/" + claim.Name)
				},
			}),
			runtime.On(volumes.Informer(), runtime.Handlers[*corev1.PersistentVolume]{
				Add: c.enqueueVolume,
				Update: func(o, n *corev1.PersistentVolume) {
					// Deleting the PV ends the wait for a missing node, although the action stays the same.
					if decideVolumeAction(o) != decideVolumeAction(n) || !o.DeletionTimestamp.Equal(n.DeletionTimestamp) || c.outdatedClaimOf(n) != nil {
						c.enqueueVolume(n)
					}
				},
				Delete: func(v *corev1.PersistentVolume) { c.events.Forget(v.UID) },
			}),
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{
				Add: func(n *corev1.Node) {
					enqueueDeletions(n.Name)
					if len(c.capacities.Get(n.Name)) == 0 {
						q.Add(nodeKeyPrefix + n.Name)
					} else {
						q.AddAfter(nodeKeyPrefix+n.Name, c.nextPollDelay()) // a previous leader has already published its capacity
					}
				},
				Update: func(o, n *corev1.Node) {
					if kubenode.IsReady(o) != kubenode.IsReady(n) {
						enqueueNode(n.Name)
					}
				},
				Delete: func(n *corev1.Node) { enqueueNode(n.Name) },
			}),
			runtime.On(csiNodes.Informer(), runtime.Handlers[*storagev1.CSINode]{
				Add: func(n *storagev1.CSINode) {
					if hasDriver(n) && len(c.capacities.Get(n.Name)) == 0 {
						q.Add(nodeKeyPrefix + n.Name)
					}
				},
				Update: func(o, n *storagev1.CSINode) {
					if hasDriver(o) != hasDriver(n) {
						q.Add(nodeKeyPrefix + n.Name)
					}
				},
			}),
			runtime.On(classes.Informer(), runtime.Handlers[*storagev1.StorageClass]{Add: c.onClassChange, Delete: c.onClassChange}),
			runtime.On(podtable.Rows(core.Pods().Informer()), runtime.Handlers[*podtable.Row]{Add: c.enqueuePodClaims, Update: func(o, n *podtable.Row) {
				if isPendingWithClaims(n) && unschedulable(o.Pod()) != unschedulable(n.Pod()) {
					c.enqueuePodClaims(n)
				}
			}, Delete: func(pod *podtable.Row) { c.events.Forget(pod.UID) }}),
		},
		Synced:    []cache.InformerSynced{storage.CSIStorageCapacities().Informer().HasSynced, storage.CSIDrivers().Informer().HasSynced},
		Reconcile: c.reconcile,
		Explain:   c.explain,
	}, nil
}

func (c *controller) enqueueClaim(claim *corev1.PersistentVolumeClaim) {
	c.enqueueOutdatedVolume(claim)
	if claim.Status.Phase != corev1.ClaimBound || needsExpansion(claim) || hasOutdatedModifyStatus(claim) {
		c.queue.Add(claim.Namespace + "/" + claim.Name)
	}
}

func (c *controller) enqueueVolume(v *corev1.PersistentVolume) {
	c.enqueueModifiedClaim(v)
	if isOwnVolume(v) && (decideVolumeAction(v) != volumeKeep || c.outdatedClaimOf(v) != nil) {
		c.queue.Add(v.Name)
	}
}

// onClassChange polls all nodes again, because capacity is published per StorageClass, and queues the PVCs that wait
// for the class.
func (c *controller) onClassChange(class *storagev1.StorageClass) {
	if !isOwnDriver(class.Provisioner) {
		return
	}
	claims, _ := c.claims.List(everything) // listing a cache cannot fail
	for _, claim := range claims {
		if volume.GetPersistentVolumeClaimClass(claim) == class.Name {
			c.enqueueClaim(claim)
		}
	}
	if isCephClass(class) {
		c.queue.Add(nodeKeyPrefix + cephLocation)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for node := range c.poolsByNode {
		c.queue.Add(nodeKeyPrefix + node)
	}
}

// enqueuePodClaims queues the PVCs of an unschedulable pod, which may be short of disk space. It also queues PVCs that
// already have a warning, so that the pod gets the event too.
func (c *controller) enqueuePodClaims(pod *podtable.Row) {
	if pod.Phase != corev1.PodPending {
		return
	}
	for _, name := range podindex.ClaimNames(pod) {
		claim, err := c.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
		if unschedulable(pod.Pod()) || err == nil && c.events.Warning(claim.UID) != "" {
			c.queue.Add(pod.Namespace + "/" + name)
		}
	}
}

func isPendingWithClaims(pod *podtable.Row) bool {
	return pod.Phase == corev1.PodPending && len(podindex.ClaimNames(pod)) > 0
}

func unschedulable(pod *corev1.Pod) bool {
	for _, cond := range pod.Status.Conditions {
		if cond.Type == corev1.PodScheduled {
			return cond.Status == corev1.ConditionFalse && cond.Reason == corev1.PodReasonUnschedulable
		}
	}
	return false
}

func isLocalVolume(v *corev1.PersistentVolume) bool {
	return v.Spec.CSI != nil && v.Spec.CSI.Driver == disks.Driver
}

func (c *controller) reconcile(ctx context.Context, key string) (time.Duration, error) {
	if key == nodeKeyPrefix+cephLocation {
		return c.reconcileCeph(ctx)
	}
	if node, ok := strings.CutPrefix(key, nodeKeyPrefix); ok {
		return c.reconcileNode(ctx, node)
	}
	if snapshot, ok := strings.CutPrefix(key, contentKeyPrefix); ok {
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
	if claim != nil && claim.DeletionTimestamp != nil {
		c.adoptRestore(claim)
	}
	if err := c.abandonAttempt(ctx, key, claim); err != nil {
		return 0, err
	}
	switch {
	case claim == nil:
		return 0, nil
	case claim.Spec.VolumeName != "":
		claim, err = c.refuseModification(ctx, claim)
		if err != nil {
			return 0, err
		}
		return c.expand(ctx, claim)
	}
	return c.provision(ctx, key, claim)
}

// recordEvent records an event on a PVC. Warnings are also recorded on the pending pods that use the PVC.
func (c *controller) recordEvent(claim *corev1.PersistentVolumeClaim, kind, reason, message string) {
	c.events.Record(claim, kind, reason, message)
	if kind != corev1.EventTypeWarning {
		return
	}
	for _, pod := range c.pods.Naming(claim.Namespace, claim.Name) { // a pod may be newer than the PVC's event
		if pod.Status.Phase == corev1.PodPending {
			c.events.RecordTopic(pod, claim.Name, kind, reason, "claim "+claim.Name+": "+message)
		}
	}
}

// forgetAttempt removes an attempt whose outcome is known.
func (c *controller) forgetAttempt(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.attemptsByClaim, key)
}

// markAttemptPVCreated records that the PV of an attempt has been created.
func (c *controller) markAttemptPVCreated(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.attemptsByClaim[key]
	a.pvCreated = true
	c.attemptsByClaim[key] = a
}

// startProvisionAttempt records that a node is being asked to create a PVC's volume. It returns when the attempt began, whether
// it is new, and whether its PV has already been created.
func (c *controller) startProvisionAttempt(key string, claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass, node string) (since time.Time, fresh, pvCreated bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a, ok := c.attemptsByClaim[key]
	if !ok || volumeName(a.claim) != volumeName(claim) || a.node != node {
		a = provisionAttempt{claim: claim, class: class, node: node, startedAt: c.clock.Now()}
		c.attemptsByClaim[key] = a
		return a.startedAt, true, false
	}
	return a.startedAt, false, a.pvCreated
}

// abandonAttempt schedules the deletion of the volume that a node may have created for a PVC that was since deleted.
func (c *controller) abandonAttempt(ctx context.Context, key string, current *corev1.PersistentVolumeClaim) error {
	c.mu.Lock()
	a, ok := c.attemptsByClaim[key]
	c.mu.Unlock()
	if !ok || current != nil && current.UID == a.claim.UID && (current.DeletionTimestamp == nil || restoreclaim.Token(current) == "") {
		return nil
	}
	if a.pvCreated {
		c.forgetAttempt(key)
		return nil
	}
	uid := types.UID(placeholderClaimUID)
	if a.wasUnfilled { // The node may have finished the restore meanwhile.
		uid = abandonedRestoreClaimUID
	}
	if err := c.createPlaceholderPV(ctx, a.claim, a.class, a.node, uid); err != nil {
		return err
	}
	c.forgetAttempt(key)
	return nil
}

// startBackoff stops a PVC from retrying a refused target, a node or an expansion, for recheckInterval.
func (c *controller) startBackoff(claim *corev1.PersistentVolumeClaim, target string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.backoffStartByClaimAndTarget[claim.UID] == nil {
		c.backoffStartByClaimAndTarget[claim.UID] = map[string]time.Time{}
	}
	c.backoffStartByClaimAndTarget[claim.UID][target] = c.clock.Now()
}

func (c *controller) inBackoff(claim *corev1.PersistentVolumeClaim, target string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.backoffStartByClaimAndTarget[claim.UID][target]
	return ok && c.clock.Since(at) < recheckInterval
}

func (c *controller) clearBackoff(claim *corev1.PersistentVolumeClaim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.backoffStartByClaimAndTarget, claim.UID)
}
