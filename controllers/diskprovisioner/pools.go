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

	"github.com/tripod-cluster/tripod/disks"
)

const (
	// driverLabel marks the capacities of a driver, as external-provisioner does.
	driverLabel = "csi.storage.k8s.io/drivername"
	// capacityNamespace is where a cluster's own things are.
	capacityNamespace = metav1.NamespaceSystem
	defaultClassKey   = "storageclass.kubernetes.io/is-default-class"
	defaultClassBeta  = "storageclass.beta.kubernetes.io/is-default-class"

	// every is how often a node is asked for its pools.
	every = time.Minute
	// apart is the least time between two nodes' turns, so that thousands are no load.
	apart = 20 * time.Millisecond
	// settle gathers several changes of a node's pools into one look.
	settle = 2 * time.Second
)

var everything = labels.Everything()

// serves reports whether the node has registered the driver of its own disks.
func serves(n *storagev1.CSINode) bool {
	return slices.ContainsFunc(n.Spec.Drivers, func(d storagev1.CSINodeDriver) bool { return d.Name == disks.Driver })
}

// pause is how long after one look at a node the next one is due; nodes do not keep in
// step.
func (c *controller) pause() time.Duration {
	c.mu.Lock()
	n := len(c.pools)
	c.mu.Unlock()
	d := max(every, time.Duration(n)*apart)
	return d - d/4 + rand.N(d/2)
}

// reconcileNode keeps what the API says of a node's pools.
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
	if apierrors.IsNotFound(err) || !serves(driver) {
		return 0, c.forgetNode(ctx, name)
	}
	if !ready(node) {
		return 0, nil // the scheduler leaves it out; it is asked when it is back
	}
	if err := c.measure(ctx, name, false); err != nil {
		c.said.Say(node, corev1.EventTypeWarning, "PoolsUnknown", "its pools cannot be asked for: "+text(err))
	} else if err := errors.Join(c.seekStrays(ctx, node), c.findStraySnapshots(ctx, node)); err != nil {
		return 0, err
	}
	return c.pause(), nil
}

func (c *controller) forgetNode(ctx context.Context, name string) error {
	c.mu.Lock()
	delete(c.pools, name)
	delete(c.strays, name)
	c.mu.Unlock()
	c.straySnapshots.forget(name)
	return c.writeCapacities(ctx, name, nil, true)
}

// measure asks a node for its pools and writes down what has changed noticeably, or, if
// exact, at all.
func (c *controller) measure(ctx context.Context, name string, exact bool) error {
	asking, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	pools, err := c.disks.Pools(asking, name)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.pools[name] = pools
	c.mu.Unlock()
	if err := c.ensureObjects(ctx, pools); err != nil {
		return err
	}
	return c.writeCapacities(ctx, name, pools, exact)
}

// ensureObjects makes the driver's object and the pools' classes where they are missing.
// What is there is a person's.
func (c *controller) ensureObjects(ctx context.Context, pools []disks.Pool) error {
	working := slices.DeleteFunc(slices.Clone(pools), func(p disks.Pool) bool { return p.Method == disks.None })
	if len(working) == 0 {
		return nil
	}
	if _, err := c.drivers.Get(disks.Driver); apierrors.IsNotFound(err) {
		if _, err := c.client.StorageV1().CSIDrivers().Create(ctx, csiDriver(), metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("make the object of driver %s: %w", disks.Driver, err)
		}
	}
	for _, p := range working {
		name := className(p.Name, func(name string) *storagev1.StorageClass {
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
			isDefault, err := c.wantsDefault(ctx)
			if err != nil {
				return err
			}
			if isDefault {
				class.Annotations = map[string]string{defaultClassKey: "true"}
			}
		}
		if _, err := c.client.StorageV1().StorageClasses().Create(ctx, class, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("make the storage class of pool %s: %w", p.Name, err)
		}
	}
	return nil
}

// className returns the name of the class that is missing for a pool, or "". Where somebody
// else's class has the name, another one is taken.
func className(pool string, get func(string) *storagev1.StorageClass) string {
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

// wantsDefault reports whether a new class may be the one of claims that name none: no other
// one is, and nobody has made volumes for such claims by hand, which they would then miss.
func (c *controller) wantsDefault(ctx context.Context) (bool, error) {
	classes, err := c.client.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, fmt.Errorf("list storage classes: %w", err)
	}
	for _, class := range classes.Items {
		if class.Annotations[defaultClassKey] == "true" || class.Annotations[defaultClassBeta] == "true" {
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

// writeCapacities has one object for each class that the node has a pool for.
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
			if p.Name == pool(class) && p.Method != disks.None {
				k := capacity(class.Name, node, p)
				want[k.Name] = k
			}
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
		case differs(have.Capacity.Value(), k.Capacity.Value(), exact) || differs(have.MaximumVolumeSize.Value(), k.MaximumVolumeSize.Value(), exact):
			next := have.DeepCopy()
			next.Capacity, next.MaximumVolumeSize = k.Capacity, k.MaximumVolumeSize
			if _, err := api.Update(ctx, next, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("write the capacity of node %s for class %s: %w", node, have.StorageClassName, err)
			}
		}
	}
	for _, k := range want {
		if _, err := api.Create(ctx, k, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("write the capacity of node %s for class %s: %w", node, k.StorageClassName, err)
		}
	}
	return nil
}

func capacity(class, node string, p disks.Pool) *storagev1.CSIStorageCapacity {
	return &storagev1.CSIStorageCapacity{
		ObjectMeta: metav1.ObjectMeta{
			Name: fmt.Sprintf("disks-%x", sha256.Sum256([]byte(class+"/"+node)))[:38], Namespace: capacityNamespace,
			Labels: map[string]string{driverLabel: disks.Driver},
		},
		StorageClassName:  class,
		NodeTopology:      &metav1.LabelSelector{MatchLabels: map[string]string{disks.TopologyKey: node}},
		Capacity:          resource.NewQuantity(p.Free, resource.BinarySI),
		MaximumVolumeSize: resource.NewQuantity(p.Largest, resource.BinarySI),
	}
}

// differs reports whether a size has changed so much that thousands of watchers should hear
// of it: other files on a pool's disk come and go all the time.
func differs(was, is int64, exact bool) bool {
	d := max(was-is, is-was)
	return d > 0 && (exact || is == 0 || was == 0 || d >= max(was/50, 64<<20))
}

// rooms returns what the nodes that may run a claim's pod have for a volume of the class.
func (c *controller) rooms(class *storagev1.StorageClass, claim *corev1.PersistentVolumeClaim) (all []room) {
	nodes, err := c.nodes.List(everything)
	if err != nil {
		return nil // a cache has no errors
	}
	for _, n := range nodes {
		if !ready(n) || n.Spec.Unschedulable || !allowed(class.AllowedTopologies, n.Labels) {
			continue
		}
		for _, k := range c.capacities.Get(n.Name) {
			if k.StorageClassName == class.Name {
				all = append(all, room{n.Name, cmp.Or(k.MaximumVolumeSize, k.Capacity).Value(), c.shuns(claim, n.Name)})
			}
		}
	}
	return all
}

// allowed reports whether one of a class' topologies, if it has any, matches the labels.
func allowed(terms []corev1.TopologySelectorTerm, l map[string]string) bool {
	return len(terms) == 0 || slices.ContainsFunc(terms, func(t corev1.TopologySelectorTerm) bool {
		return !slices.ContainsFunc(t.MatchLabelExpressions, func(e corev1.TopologySelectorLabelRequirement) bool {
			return !slices.Contains(e.Values, l[e.Key])
		})
	})
}
