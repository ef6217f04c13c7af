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
)

// Index knows what policies select. It is safe for concurrent use.
type Index struct {
	// all lists the pods of the cluster, for the moment of its first policy.
	all func() []*v1.Pod

	mu                  sync.Mutex
	namespaces          map[string]labels.Set
	nodes               map[string]*v1.Node
	watchers            map[string]*watcher // by node
	policies            shelves[policy]     // by namespace and name; without one nothing below is kept
	onNode, inNamespace shelves[pod]        // and by UID
	sets, filled        map[string]*set
}

// shelves have things by two keys. No shelf is empty.
type shelves[T any] map[string]map[string]*T

// put puts a thing in its place; nil takes it away.
func (s shelves[T]) put(shelf, key string, v *T) {
	switch {
	case v == nil:
		if delete(s[shelf], key); len(s[shelf]) == 0 {
			delete(s, shelf)
		}
	case s[shelf] == nil:
		s[shelf] = map[string]*T{key: v}
	default:
		s[shelf][key] = v
	}
}

// NewIndex makes an empty Index. all lists the cluster's pods, as far as the caller told or will tell of them.
func NewIndex(all func() []*v1.Pod) *Index {
	return &Index{
		all: all, namespaces: map[string]labels.Set{}, nodes: map[string]*v1.Node{}, watchers: map[string]*watcher{}, policies: shelves[policy]{},
		onNode: shelves[pod]{}, inNamespace: shelves[pod]{}, sets: map[string]*set{}, filled: map[string]*set{},
	}
}

// Any says whether the cluster has a policy.
func (x *Index) Any() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.policies) > 0
}

// SetPolicy takes a policy's newest version.
func (x *Index) SetPolicy(np *networkingv1.NetworkPolicy) {
	x.putPolicy(np.Namespace, np.Name, translate(np))
}

// DeletePolicy forgets a policy.
func (x *Index) DeletePolicy(namespace, name string) { x.putPolicy(namespace, name, nil) }

// SetClusterPolicy takes a ClusterNetworkPolicy's newest version.
func (x *Index) SetClusterPolicy(u *unstructured.Unstructured) {
	p, _ := translateCluster(u)
	x.putPolicy(clusterWide, u.GetName(), p)
}

// DeleteClusterPolicy forgets a ClusterNetworkPolicy.
func (x *Index) DeleteClusterPolicy(name string) { x.putPolicy(clusterWide, name, nil) }

func (x *Index) putPolicy(namespace, name string, now *policy) {
	x.mu.Lock()
	defer x.mu.Unlock()
	was, first := x.policies[namespace][name], len(x.policies) == 0
	x.policies.put(namespace, name, now)
	if now != nil {
		x.hold(now)
		x.concerns(now)
	}
	if was != nil {
		x.release(was)
		x.concerns(was)
	}
	switch {
	case len(x.policies) == 0:
		clear(x.onNode)
		clear(x.inNamespace)
	case first:
		for _, o := range x.all() {
			x.putPod(o, podOf(o))
		}
	default:
		return
	}
	for node := range x.watchers { // State.Any has changed
		x.touch(node)
	}
}

// concerns has the pods that a policy selects judged anew.
func (x *Index) concerns(pol *policy) {
	for p := range x.candidates(pol.subject) {
		if pol.subject.pods.Matches(p.labels) {
			p.record = nil
			x.touch(p.node)
		}
	}
}

// candidates are the pods of the namespaces that selectors look into, each with its namespace's labels.
func (x *Index) candidates(selectors ...selector) iter.Seq2[*pod, labels.Set] {
	return func(yield func(*pod, labels.Set) bool) {
		for name, pods := range x.inNamespace {
			nsLabels := x.namespaces[name]
			if !slices.ContainsFunc(selectors, func(s selector) bool { return s.looksInto(name, nsLabels) }) {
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

// SetPod takes a pod's newest version.
func (x *Index) SetPod(o *v1.Pod) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.policies) > 0 {
		x.putPod(o, podOf(o))
	}
}

// DeletePod forgets a pod.
func (x *Index) DeletePod(o *v1.Pod) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.putPod(o, nil)
}

func (x *Index) putPod(o *v1.Pod, now *pod) {
	was := x.onNode[o.Spec.NodeName][string(o.UID)]
	if was == now || was != nil && now != nil && maps.Equal(was.labels, now.labels) && slices.Equal(was.addrs, now.addrs) { // the rest of a pod never changes
		return
	}
	x.onNode.put(o.Spec.NodeName, string(o.UID), now)
	x.inNamespace.put(o.Namespace, string(o.UID), now)
	x.touch(o.Spec.NodeName)
	nsLabels := x.namespaces[o.Namespace]
	for _, s := range x.filled {
		x.replace(s, s.members(was, nsLabels), s.members(now, nsLabels))
	}
}

// SetNamespace takes a namespace's newest labels.
func (x *Index) SetNamespace(o *v1.Namespace) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if was, ok := x.namespaces[o.Name]; !ok || !maps.Equal(was, o.Labels) {
		x.relabel(o.Name, o.Labels)
		x.namespaces[o.Name] = o.Labels
	}
}

// DeleteNamespace forgets a namespace.
func (x *Index) DeleteNamespace(name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.relabel(name, nil)
	delete(x.namespaces, name)
}

func (x *Index) relabel(namespace string, now labels.Set) {
	was := x.namespaces[namespace]
	for _, p := range x.inNamespace[namespace] {
		p.record = nil
		x.touch(p.node)
		for _, s := range x.filled {
			x.replace(s, s.members(p, was), s.members(p, now))
		}
	}
}

// SetNode takes a node's newest version, and keeps it.
func (x *Index) SetNode(o *v1.Node) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.readdress(x.nodes[o.Name], o)
	x.nodes[o.Name] = o
}

// DeleteNode forgets a node.
func (x *Index) DeleteNode(name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.readdress(x.nodes[name], nil)
	delete(x.nodes, name)
}

func (x *Index) readdress(was, now *v1.Node) {
	if len(x.policies[clusterWide]) == 0 { // no other selects nodes
		return
	}
	for _, s := range x.filled {
		x.replace(s, s.addresses(was), s.addresses(now))
	}
}
