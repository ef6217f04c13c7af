package autoscaler

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

var bgpPeerResource = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "bgppeers"}

// observer collects the inputs of a scan. Other controllers already use all of its shared informers.
type observer struct {
	runtime.Deps
	config       Config
	machines     machine.Client
	machineCache *machine.Cache
	pods         podindex.Index
	owners       map[metav1.TypeMeta]cache.Store
	synced       []cache.InformerSynced
	startedAt    time.Time
	// uncached holds the hosts whose cached Node or Machine may be older than what the autoscaler has written or read.
	uncached map[string]bool
}

func newObserver(d runtime.Deps, config Config, machines machine.Client, machineCache *machine.Cache) (*observer, error) {
	o := &observer{Deps: d, config: config, machines: machines, machineCache: machineCache, startedAt: d.Clock.Now(), uncached: map[string]bool{}}
	use := func(informer cache.SharedIndexInformer) cache.Store {
		o.synced = append(o.synced, informer.HasSynced)
		return informer.GetStore()
	}
	core, apps := d.Informers.Core().V1(), d.Informers.Apps().V1()
	use(core.Pods().Informer())
	use(core.Services().Informer())
	use(core.PersistentVolumes().Informer())
	use(d.Informers.Policy().V1().PodDisruptionBudgets().Informer())
	use(d.Informers.Resource().V1().ResourceSlices().Informer())
	o.owners = map[metav1.TypeMeta]cache.Store{
		{APIVersion: "v1", Kind: "ReplicationController"}: use(core.ReplicationControllers().Informer()),
		{APIVersion: "apps/v1", Kind: "ReplicaSet"}:       use(apps.ReplicaSets().Informer()),
		{APIVersion: "apps/v1", Kind: "StatefulSet"}:      use(apps.StatefulSets().Informer()),
		{APIVersion: "batch/v1", Kind: "Job"}:             use(d.Informers.Batch().V1().Jobs().Informer()),
	}
	var err error
	o.pods, err = podindex.New(core.Pods().Informer())
	return o, err
}

// bypassCache makes scans read a host from the API server until the caches have caught up.
func (o *observer) bypassCache(name string) { o.uncached[name] = true }

// listAll returns the objects of a lister, which cannot fail.
func listAll[T any](list func(labels.Selector) ([]T, error)) []T {
	objects, _ := list(labels.Everything())
	return objects
}

// hosts returns the nodes that have opted in or still have a record.
func (o *observer) hosts(ctx context.Context) (hosts []host, err error) {
	hasDevices := map[string]bool{}
	for _, slice := range listAll(o.Informers.Resource().V1().ResourceSlices().Lister().List) {
		if len(slice.Spec.Devices) > 0 {
			hasDevices[ptr.Deref(slice.Spec.NodeName, "")] = true
		}
	}
	for _, node := range listAll(o.Informers.Core().V1().Nodes().Lister().List) {
		h := host{node: node, machine: cmp.Or(o.machineCache.Get(node.Name), &machine.Machine{})}
		if !h.machine.Spec.Autoscale && !hasRecord(node) && !o.uncached[node.Name] {
			continue
		}
		h.setRows(o.pods.OnNode(node.Name))
		if err := o.refresh(ctx, &h); apierrors.IsNotFound(err) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("read node %s: %w", node.Name, err)
		}
		slices.SortFunc(h.pods, comparePodNames)
		h.isPeer, h.runsCeph, h.hasDRADevices = o.config.IsPeer(h.node), o.config.RunsCeph(node.Name), hasDevices[node.Name]
		hosts = append(hosts, h)
	}
	slices.SortFunc(hosts, func(a, b host) int { return cmp.Compare(a.node.Name, b.node.Name) })
	return hosts, nil
}

// refresh replaces cached objects with current ones where an outdated view could cause a wrong action.
func (o *observer) refresh(ctx context.Context, h *host) error {
	name := h.node.Name
	if state, _ := autoscaling.StateOf(h.node); !o.uncached[name] && state.Phase != autoscaling.Draining && state.Phase != autoscaling.Stopping {
		return nil
	}
	node, err := o.Client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	m, err := o.machines.Get(ctx, name)
	if apierrors.IsNotFound(err) {
		m = &machine.Machine{}
	} else if err != nil {
		return err
	}
	if node.ResourceVersion == h.node.ResourceVersion && m.ResourceVersion == h.machine.ResourceVersion {
		delete(o.uncached, name)
	}
	h.node, h.machine = node, m
	if state, _ := autoscaling.StateOf(node); state.Phase != autoscaling.Draining {
		return nil
	}
	pods, err := o.Client.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + name})
	if err != nil {
		return err
	}
	h.pods, h.isWitness = nil, o.config.IsWitness(name)
	for i := range pods.Items {
		h.pods = append(h.pods, &pods.Items[i])
	}
	return nil
}

// cluster completes the observation for the given hosts.
func (o *observer) cluster(ctx context.Context, hosts []host) (observation, error) {
	core := o.Informers.Core().V1()
	result := observation{
		now: o.Clock.Now(), uptime: o.Clock.Since(o.startedAt), since: o.Elapsed.Since,
		hosts: hosts, caGeneration: o.config.CAGeneration, ownerExists: o.ownerExists,
		budgets: listAll(o.Informers.Policy().V1().PodDisruptionBudgets().Lister().List),
		volumes: listAll(core.PersistentVolumes().Lister().List),
		pending: podindex.Whole(slices.DeleteFunc(listAll(podtable.NewLister(core.Pods().Informer()).List), func(pod *podtable.Row) bool {
			return pod.NodeName != "" || pod.Terminal() || pod.DeletionTimestamp != nil
		})),
	}
	slices.SortFunc(result.pending, func(a, b *corev1.Pod) int { return cmp.Or(comparePriorities(b, a), comparePodNames(a, b)) })
	slices.SortFunc(result.volumes, func(a, b *corev1.PersistentVolume) int { return cmp.Compare(a.Name, b.Name) })

	configMap, err := o.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, settingsConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		configMap = &corev1.ConfigMap{}
	} else if err != nil {
		return result, fmt.Errorf("read the settings: %w", err)
	}
	result.settings, result.settingsError = parseSettings(configMap.Data)

	addresses, usesBGP := announcedAddresses(listAll(core.Services().Lister().List))
	bgpPeers := &unstructured.UnstructuredList{}
	if usesBGP {
		if bgpPeers, err = o.machines.Dynamic.Resource(bgpPeerResource).List(ctx, metav1.ListOptions{}); err != nil {
			return result, fmt.Errorf("list BGPPeers: %w", err)
		}
	}
	result.announcers = announcerGroups(listAll(core.Nodes().Lister().List), addresses, bgpPeers.Items)

	if result.cluster, err = o.config.Simulate(); err != nil {
		return result, runtime.Silent(err) // The scheduler is still filling its caches.
	}
	result.upgrade, err = o.config.Upgrade()
	return result, err
}

func (o *observer) ownerExists(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil {
		return true
	}
	store := o.owners[metav1.TypeMeta{APIVersion: owner.APIVersion, Kind: owner.Kind}]
	if store == nil {
		return true
	}
	item, _, _ := store.GetByKey(pod.Namespace + "/" + owner.Name) // Reading a cache cannot fail.
	object, ok := item.(metav1.Object)
	return ok && object.GetUID() == owner.UID
}
