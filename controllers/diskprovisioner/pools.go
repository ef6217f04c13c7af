package diskprovisioner

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/poolproblem"
)

const (
	// driverLabel names the driver on a CSIStorageCapacity, as external-provisioner does.
	driverLabel = "csi.storage.k8s.io/drivername"
	// capacityNamespace holds the CSIStorageCapacity objects.
	capacityNamespace          = metav1.NamespaceSystem
	defaultClassAnnotation     = "storageclass.kubernetes.io/is-default-class"
	betaDefaultClassAnnotation = "storageclass.beta.kubernetes.io/is-default-class"

	// pollInterval is how often each node is polled for its pools.
	pollInterval = time.Minute
	// minGapBetweenNodePolls is the minimum average time between polls of different nodes. It limits the load with thousands of
	// nodes.
	minGapBetweenNodePolls = 20 * time.Millisecond
	// poolRefreshDebounce batches several changes to a node's pools into one poll.
	poolRefreshDebounce = 2 * time.Second
)

var everything = labels.Everything()

// hasDriver reports whether the node has registered the local disk driver.
func hasDriver(n *storagev1.CSINode) bool {
	return slices.ContainsFunc(n.Spec.Drivers, func(d storagev1.CSINodeDriver) bool { return d.Name == disks.Driver })
}

// nextPollDelay returns the time until a node's next poll, with jitter to spread the nodes out.
func (c *controller) nextPollDelay() time.Duration {
	c.mu.Lock()
	n := len(c.poolsByNode)
	c.mu.Unlock()
	d := max(pollInterval, time.Duration(n)*minGapBetweenNodePolls)
	return d - d/4 + rand.N(d/2)
}

// reconcileNode publishes the capacity of a node's pools and checks the node for orphaned volumes and snapshots.
func (c *controller) reconcileNode(ctx context.Context, name string) (time.Duration, error) {
	node, err := c.nodes.Get(name)
	if err != nil && !apierrors.IsNotFound(err) {
		return 0, err
	}
	if apierrors.IsNotFound(err) {
		return 0, c.forgetNode(ctx, name)
	}
	driver, err := c.csiNodes.Get(name)
	if err != nil && !apierrors.IsNotFound(err) {
		return 0, err
	}
	if apierrors.IsNotFound(err) || !hasDriver(driver) {
		return 0, c.forgetNode(ctx, name)
	}
	if !kubenode.IsReady(node) {
		return 0, nil // the scheduler skips the node, and it is polled when it is ready again
	}
	if err := c.refreshPools(ctx, name, false); err != nil {
		c.events.Record(node, corev1.EventTypeWarning, "PoolsUnknown", "cannot query the node's storage pools: "+errorMessage(err))
	} else if err := errors.Join(c.scanOrphans(ctx, node), c.findOrphanSnapshots(ctx, node)); err != nil {
		return 0, err
	}
	return c.nextPollDelay(), nil
}

func (c *controller) forgetNode(ctx context.Context, name string) error {
	c.mu.Lock()
	delete(c.poolsByNode, name)
	delete(c.orphansByNode, name)
	c.mu.Unlock()
	c.orphanSnapshots.forget(name)
	return c.writeCapacities(ctx, name, nil, true)
}

// refreshPools polls a node for its pools and publishes significant capacity changes, or all changes if exact is true.
func (c *controller) refreshPools(ctx context.Context, name string, exact bool) error {
	callCtx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	pools, err := c.nodeClient.Pools(callCtx, name)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.poolsByNode[name] = pools
	c.mu.Unlock()
	c.warnPodsOfPoolProblems(name, pools)
	if err := c.ensureDriverAndStorageClasses(ctx, pools); err != nil {
		return err
	}
	return c.writeCapacities(ctx, name, pools, exact)
}

// ensureDriverAndStorageClasses creates the CSIDriver and the pools' StorageClasses if they are missing. Existing objects belong to the
// operator and are not changed.
func (c *controller) ensureDriverAndStorageClasses(ctx context.Context, pools []disks.Pool) error {
	working := slices.DeleteFunc(slices.Clone(pools), func(p disks.Pool) bool { return p.Method == disks.None })
	if len(working) == 0 {
		return nil
	}
	if _, err := c.drivers.Get(disks.Driver); apierrors.IsNotFound(err) {
		if _, err := c.client.StorageV1().CSIDrivers().Create(ctx, csiDriver(), metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("create CSIDriver %s: %w", disks.Driver, err)
		}
	}
	for _, p := range working {
		name := storageClassNameForPool(p.Name, func(name string) *storagev1.StorageClass {
			class, err := c.classes.Get(name)
			if err != nil {
				return nil
			}
			return class
		})
		if name == "" {
			continue
		}
		class := storageClass(name, p.Name)
		if p.Name == disks.DefaultPool {
			isDefault, err := c.mayCreateDefaultClass(ctx)
			if err != nil {
				return err
			}
			if isDefault {
				class.Annotations = map[string]string{defaultClassAnnotation: "true"}
			}
		}
		if _, err := c.client.StorageV1().StorageClasses().Create(ctx, class, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("create the StorageClass of pool %s: %w", p.Name, err)
		}
	}
	return nil
}

// storageClassNameForPool returns the name of the StorageClass to create for a pool, or "" for none. If another provisioner's class
// has the preferred name, it falls back to a second name.
func storageClassNameForPool(pool string, get func(string) *storagev1.StorageClass) string {
	names := []string{"local-" + pool}
	if pool == disks.DefaultPool {
		names = []string{"local", "local-" + pool}
	}
	for _, name := range names {
		switch class := get(name); {
		case class == nil:
			return name
		case class.Provisioner == disks.Driver:
			return ""
		}
	}
	return ""
}

// mayCreateDefaultClass reports whether a new StorageClass may become the default. That requires that there is no other default,
// and no static PV without a class, because PVCs without a class would no longer bind to it.
func (c *controller) mayCreateDefaultClass(ctx context.Context) (bool, error) {
	classes, err := c.client.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, fmt.Errorf("list storage classes: %w", err)
	}
	for _, class := range classes.Items {
		if class.Annotations[defaultClassAnnotation] == "true" || class.Annotations[betaDefaultClassAnnotation] == "true" {
			return false, nil
		}
	}
	volumes, err := c.volumes.List(everything)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(volumes, func(v *corev1.PersistentVolume) bool { return v.Spec.StorageClassName == "" }), nil
}

func csiDriver() *storagev1.CSIDriver {
	return &storagev1.CSIDriver{
		ObjectMeta: metav1.ObjectMeta{Name: disks.Driver},
		Spec: storagev1.CSIDriverSpec{
			AttachRequired: ptr.To(false), PodInfoOnMount: ptr.To(false), StorageCapacity: ptr.To(true),
			FSGroupPolicy:        ptr.To(storagev1.FileFSGroupPolicy),
			VolumeLifecycleModes: []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent},
		},
	}
}

func storageClass(name, pool string) *storagev1.StorageClass {
	return &storagev1.StorageClass{
		ObjectMeta:           metav1.ObjectMeta{Name: name},
		Provisioner:          disks.Driver,
		Parameters:           map[string]string{disks.ParameterPool: pool},
		ReclaimPolicy:        ptr.To(corev1.PersistentVolumeReclaimDelete),
		VolumeBindingMode:    ptr.To(storagev1.VolumeBindingWaitForFirstConsumer),
		AllowVolumeExpansion: ptr.To(true),
	}
}

// writeCapacities maintains one CSIStorageCapacity for each StorageClass whose pool the node has, and one that
// only carries the problem for each pool that does not work.
func (c *controller) writeCapacities(ctx context.Context, node string, pools []disks.Pool, exact bool) error {
	classes, err := c.classes.List(everything)
	if err != nil {
		return err
	}
	want := map[string]*storagev1.CSIStorageCapacity{}
	for _, class := range classes {
		if class.Provisioner != disks.Driver {
			continue
		}
		for _, p := range pools {
			if p.Name == poolNameForClass(class) && p.Method != disks.None {
				k := newCSIStorageCapacity(class.Name, node, p)
				want[k.Name] = k
			}
		}
	}
	for _, p := range pools {
		if p.Method == disks.None { // Such a pool may never have had a class, and its real class must offer no space.
			k := newCSIStorageCapacity("unavailable-pool."+p.Name, node, disks.Pool{Name: p.Name, Message: p.Message})
			want[k.Name] = k
		}
	}
	api := c.client.StorageV1().CSIStorageCapacities(capacityNamespace)
	for _, have := range c.capacities.Get(node) {
		k := want[have.Name]
		delete(want, have.Name)
		switch {
		case k == nil:
			if err := api.Delete(ctx, have.Name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("delete the capacity of node %s for class %s: %w", node, have.StorageClassName, err)
			}
		case capacityChanged(have.Capacity.Value(), k.Capacity.Value(), exact) || capacityChanged(have.MaximumVolumeSize.Value(), k.MaximumVolumeSize.Value(), exact),
			poolproblem.Message(have) != poolproblem.Message(k):
			next := have.DeepCopy()
			poolproblem.Set(next, k.Labels[poolproblem.Key], poolproblem.Message(k))
			next.Capacity, next.MaximumVolumeSize = k.Capacity, k.MaximumVolumeSize
			if _, err := api.Update(ctx, next, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("write the capacity of node %s for class %s: %w", node, have.StorageClassName, err)
			}
		}
	}
	for _, k := range want {
		// An object that the cache lacks may have an older value. An exact value cannot wait for the next poll.
		if _, err := api.Create(ctx, k, metav1.CreateOptions{}); err != nil && (exact || !apierrors.IsAlreadyExists(err)) {
			return fmt.Errorf("write the capacity of node %s for class %s: %w", node, k.StorageClassName, err)
		}
	}
	return nil
}

func newCSIStorageCapacity(class, node string, p disks.Pool) *storagev1.CSIStorageCapacity {
	capacity := &storagev1.CSIStorageCapacity{
		ObjectMeta: metav1.ObjectMeta{
			Name: fmt.Sprintf("disks-%x", sha256.Sum256([]byte(class+"/"+node)))[:38], Namespace: capacityNamespace,
			Labels: map[string]string{driverLabel: disks.Driver},
		},
		StorageClassName:  class,
		NodeTopology:      &metav1.LabelSelector{MatchLabels: map[string]string{disks.TopologyKey: node}},
		Capacity:          resource.NewQuantity(p.Free, resource.BinarySI),
		MaximumVolumeSize: resource.NewQuantity(p.Largest, resource.BinarySI),
	}
	poolproblem.Set(capacity, p.Name, p.Message)
	return capacity
}

// capacityChanged reports whether a change is large enough to send to thousands of watchers. Other files on a pool's
// disk change its free space all the time.
func capacityChanged(previous, current int64, exact bool) bool {
	d := max(previous-current, current-previous)
	return d > 0 && (exact || current == 0 || previous == 0 || d >= max(previous/50, 64<<20))
}

// freeSpacePerNode returns the space for a volume of the class on each node that may run the PVC's pod.
func (c *controller) freeSpacePerNode(class *storagev1.StorageClass, claim *corev1.PersistentVolumeClaim) (all []nodeSpace) {
	nodes, err := c.nodes.List(everything)
	if err != nil {
		return nil // listing a cache cannot fail
	}
	for _, n := range nodes {
		if !kubenode.IsReady(n) || n.Spec.Unschedulable || !topologyAllowed(class.AllowedTopologies, n.Labels) {
			continue
		}
		for _, k := range c.capacities.Get(n.Name) {
			if k.StorageClassName == class.Name {
				all = append(all, nodeSpace{n.Name, cmp.Or(k.MaximumVolumeSize, k.Capacity).Value(), c.inBackoff(claim, n.Name)})
			}
		}
	}
	return all
}

// topologyAllowed reports whether the node labels match a StorageClass's allowed topologies. An empty list allows all
// nodes.
func topologyAllowed(terms []corev1.TopologySelectorTerm, l map[string]string) bool {
	return len(terms) == 0 || slices.ContainsFunc(terms, func(t corev1.TopologySelectorTerm) bool {
		return !slices.ContainsFunc(t.MatchLabelExpressions, func(e corev1.TopologySelectorLabelRequirement) bool {
			return !slices.Contains(e.Values, l[e.Key])
		})
	})
}
