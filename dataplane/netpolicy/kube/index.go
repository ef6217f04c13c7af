package kube

import (
	"iter"
	"maps"
	"slices"
	"sync"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Index tracks which pods and addresses the policies select. It is safe for concurrent use.
type Index struct {
	// listPods lists all pods. It is called when the first policy is created.
	listPods func() []*podtable.Row

	mu                          sync.Mutex
	namespaceLabels             map[string]labels.Set
	nodes                       map[string]*v1.Node
	watchersByNode              map[string]*nodeSubscription // by node
	policies                    nestedMap[policy]            // by namespace and name; if empty, so are the fields below
	podsByNode, podsByNamespace nestedMap[pod]               // by node or namespace, then by UID
	sets, populatedSets         map[string]*addressSet
	setsByNamespace             map[string][]*addressSet // cached results of setsForNamespace
}

// nestedMap is a map with two levels of keys. It contains no empty inner map.
type nestedMap[T any] map[string]map[string]*T

// put stores v, or deletes the entry if v is nil.
func (s nestedMap[T]) put(outer, key string, v *T) {
	switch {
	case v == nil:
		if delete(s[outer], key); len(s[outer]) == 0 {
			delete(s, outer)
		}
	case s[outer] == nil:
		s[outer] = map[string]*T{key: v}
	default:
		s[outer][key] = v
	}
}

// NewIndex returns an empty Index. listPods must return only pods that the caller has passed or will pass to SetPod.
func NewIndex(listPods func() []*v1.Pod) *Index {
	return newIndex(func() []*podtable.Row { return podtable.FromPods(listPods()) })
}

func newIndex(listPods func() []*podtable.Row) *Index {
	return &Index{
		listPods: listPods, namespaceLabels: map[string]labels.Set{}, nodes: map[string]*v1.Node{}, watchersByNode: map[string]*nodeSubscription{}, policies: nestedMap[policy]{},
		podsByNode: nestedMap[pod]{}, podsByNamespace: nestedMap[pod]{}, sets: map[string]*addressSet{}, populatedSets: map[string]*addressSet{},
		setsByNamespace: map[string][]*addressSet{},
	}
}

// Any says whether the cluster has a policy.
func (x *Index) Any() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.policies) > 0
}

// SetPolicy adds or updates a NetworkPolicy.
func (x *Index) SetPolicy(np *networkingv1.NetworkPolicy) {
	x.putPolicy(np.Namespace, np.Name, translateNetworkPolicy(np))
}

// DeletePolicy removes a NetworkPolicy.
func (x *Index) DeletePolicy(namespace, name string) { x.putPolicy(namespace, name, nil) }

// SetClusterPolicy adds or updates a ClusterNetworkPolicy.
func (x *Index) SetClusterPolicy(u *unstructured.Unstructured) {
	p, _ := translateClusterPolicy(u)
	x.putPolicy(clusterScopeNamespace, u.GetName(), p)
}

// DeleteClusterPolicy removes a ClusterNetworkPolicy.
func (x *Index) DeleteClusterPolicy(name string) { x.putPolicy(clusterScopeNamespace, name, nil) }

func (x *Index) putPolicy(namespace, name string, updated *policy) {
	x.mu.Lock()
	defer x.mu.Unlock()
	old, first := x.policies[namespace][name], len(x.policies) == 0
	x.policies.put(namespace, name, updated)
	if updated != nil {
		x.retainSets(updated)
		x.invalidateSelectedPods(updated)
	}
	if old != nil {
		x.releaseSets(old)
		x.invalidateSelectedPods(old)
	}
	switch {
	case len(x.policies) == 0:
		clear(x.podsByNode)
		clear(x.podsByNamespace)
	case first:
		for _, o := range x.listPods() {
			x.putPod(o, isSubjectToPolicies(o))
		}
	default:
		return
	}
	for node := range x.watchersByNode { // State.Any has changed
		x.wakeNodeSubscription(node)
	}
}

// invalidateSelectedPods marks the pods that a policy selects for recomputation and wakes their nodes.
func (x *Index) invalidateSelectedPods(pol *policy) {
	for p := range x.podsInMatchingNamespaces(pol.subject) {
		if pol.subject.pods.Matches(labels.Set(p.Labels)) {
			p.cachedStateEntry = nil
			x.wakeNodeSubscription(p.NodeName)
		}
	}
}

// podsInMatchingNamespaces iterates over the pods in the namespaces that the selectors match, with each namespace's labels.
func (x *Index) podsInMatchingNamespaces(selectors ...selector) iter.Seq2[*pod, labels.Set] {
	return func(yield func(*pod, labels.Set) bool) {
		for name, pods := range x.podsByNamespace {
			nsLabels := x.namespaceLabels[name]
			if !slices.ContainsFunc(selectors, func(s selector) bool { return s.matchesNamespace(name, nsLabels) }) {
				continue
			}
			for _, p := range pods {
				if !yield(p, nsLabels) {
					return
				}
			}
		}
	}
}

// SetPod adds or updates a pod.
func (x *Index) SetPod(o *v1.Pod) {
	if x.Any() {
		x.setRow(podtable.FromPod(o))
	}
}

func (x *Index) setRow(o *podtable.Row) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.policies) > 0 {
		x.putPod(o, isSubjectToPolicies(o))
	}
}

// DeletePod removes a pod.
func (x *Index) DeletePod(o *v1.Pod) { x.deleteRow(podtable.FromPod(o)) }

func (x *Index) deleteRow(o *podtable.Row) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.putPod(o, false)
}

// putPod stores a pod, or removes it if present is false.
func (x *Index) putPod(o *podtable.Row, present bool) {
	old := x.podsByNode[o.NodeName][string(o.UID)]
	var updated *pod
	switch {
	case !present:
	case old != nil && maps.Equal(old.Labels, o.Labels) && slices.Equal(old.PodIPs, o.PodIPs): // The other relevant fields are immutable.
		old.Row, updated = o, old // Neither the entry nor its keys may keep the old version in memory.
	default:
		updated = &pod{Row: o}
	}
	x.podsByNode.put(o.NodeName, string(o.UID), updated)
	x.podsByNamespace.put(o.Namespace, string(o.UID), updated)
	if old == updated {
		return
	}
	x.wakeNodeSubscription(o.NodeName)
	nsLabels := x.namespaceLabels[o.Namespace]
	for _, s := range x.setsForNamespace(o.Namespace) {
		x.replaceMembers(s, s.podMembers(old, nsLabels), s.podMembers(updated, nsLabels))
	}
}

// SetNamespace adds a namespace or updates its labels.
func (x *Index) SetNamespace(o *v1.Namespace) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if old, ok := x.namespaceLabels[o.Name]; !ok || !maps.Equal(old, o.Labels) {
		x.updateNamespaceLabels(o.Name, o.Labels)
		x.namespaceLabels[o.Name] = o.Labels
	}
}

// DeleteNamespace removes a namespace.
func (x *Index) DeleteNamespace(name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.updateNamespaceLabels(name, nil)
	delete(x.namespaceLabels, name)
}

func (x *Index) updateNamespaceLabels(namespace string, updated labels.Set) {
	delete(x.setsByNamespace, namespace)
	old := x.namespaceLabels[namespace]
	for _, p := range x.podsByNamespace[namespace] {
		p.cachedStateEntry = nil
		x.wakeNodeSubscription(p.NodeName)
		for _, s := range x.populatedSets {
			x.replaceMembers(s, s.podMembers(p, old), s.podMembers(p, updated))
		}
	}
}

// SetNode adds or updates a node. The Index retains the object.
func (x *Index) SetNode(o *v1.Node) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.updateNodeInAddressSets(x.nodes[o.Name], o)
	x.nodes[o.Name] = o
}

// DeleteNode removes a node.
func (x *Index) DeleteNode(name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.updateNodeInAddressSets(x.nodes[name], nil)
	delete(x.nodes, name)
}

func (x *Index) updateNodeInAddressSets(old, updated *v1.Node) {
	if len(x.policies[clusterScopeNamespace]) == 0 { // Only ClusterNetworkPolicies select nodes.
		return
	}
	if old != nil && updated != nil && maps.Equal(old.Labels, updated.Labels) && slices.Equal(old.Status.Addresses, updated.Status.Addresses) {
		return
	}
	for _, s := range x.populatedSets {
		x.replaceMembers(s, s.nodeMembers(old), s.nodeMembers(updated))
	}
}
