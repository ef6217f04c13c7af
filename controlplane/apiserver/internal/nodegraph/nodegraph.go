// Package nodegraph keeps pods out of the graph of upstream's node authorizer, except while a request depends on them.
//
// A node may read the objects that its pods refer to. Upstream keeps a graph of all pods and their references for that,
// which costs memory and start time for every pod. This package looks among the requesting node's own pods for one that
// refers to the requested object, and adds only that pod to the graph, for the duration of the authorization.
//
// Upstream's authorizer still makes every decision, at its place in the chain of authorizers. Its graph holds a subset
// of the real pods, so a mistake in the lookup can deny a request but cannot allow one.
package nodegraph

import (
	"context"
	"errors"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	"k8s.io/kubernetes/pkg/auth/nodeidentifier"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// NewAuthorizer returns the authorizer that build makes, which must include upstream's node authorizer. build must use
// the factory that it is given, and the informers must not have been started.
func NewAuthorizer(factory informers.SharedInformerFactory, build func(informers.SharedInformerFactory) (authorizer.Authorizer, error)) (authorizer.Authorizer, error) {
	finder, err := newPodFinder(factory)
	if err != nil {
		return nil, err
	}
	intercepted := &interceptingFactory{SharedInformerFactory: factory}
	next, err := build(intercepted)
	if err != nil {
		return nil, err
	}
	if len(intercepted.podHandlers) != 1 {
		return nil, errors.New("the authorizers must include exactly one of type Node")
	}
	return &loadingAuthorizer{
		Authorizer: next, identifier: nodeidentifier.NewDefaultNodeIdentifier(), finder: finder,
		graph: intercepted.podHandlers[0], loaded: map[string]*loadedPod{},
	}, nil
}

// loadingAuthorizer adds the pod that a request depends on to the graph before it asks the next authorizer.
type loadingAuthorizer struct {
	authorizer.Authorizer
	identifier nodeidentifier.NodeIdentifier
	finder     *podFinder

	mu     sync.Mutex
	graph  cache.ResourceEventHandler // upstream's handler, which edits the graph
	loaded map[string]*loadedPod      // by the informer's key
}

// loadedPod is a pod that requests in progress depend on.
type loadedPod struct {
	key      string
	inGraph  *corev1.Pod // nil if the pod has been deleted
	requests int
}

func (a *loadingAuthorizer) Authorize(ctx context.Context, request authorizer.Attributes) (decision authorizer.Decision, reason string, err error) {
	a.withRelatedPod(request, func() { decision, reason, err = a.Authorizer.Authorize(ctx, request) })
	return decision, reason, err
}

func (a *loadingAuthorizer) ConditionsAwareAuthorize(ctx context.Context, request authorizer.Attributes) (decision authorizer.ConditionsAwareDecision) {
	a.withRelatedPod(request, func() { decision = a.Authorizer.ConditionsAwareAuthorize(ctx, request) })
	return decision
}

// withRelatedPod calls decide while the graph has a pod that relates the requesting node to the object, if there is such
// a pod. If that pod is deleted meanwhile, another one may still refer to the object, so it calls decide again.
func (a *loadingAuthorizer) withRelatedPod(request authorizer.Attributes, decide func()) {
	var matches func(*podtable.Row) bool
	node, isNode := a.identifier.NodeIdentity(request.GetUser())
	if isNode {
		matches = a.finder.matcher(request)
	}
	if matches == nil {
		decide()
		return
	}
	for decided := false; !decided; {
		decided = a.decideWith(node, a.finder.find(node, matches), decide)
	}
}

// decideWith calls decide while pod, which may be nil, is in the graph. It returns false if the pod has been deleted.
func (a *loadingAuthorizer) decideWith(node string, pod *corev1.Pod, decide func()) (stillExists bool) {
	loaded := a.load(node, pod)
	defer func() { stillExists = loaded == nil || a.release(loaded, pod) }()
	decide()
	return
}

func (a *loadingAuthorizer) load(node string, pod *corev1.Pod) *loadedPod {
	a.mu.Lock()
	defer a.mu.Unlock()
	// A webhook in the chain can delay other requests for seconds. Their pods must not count once they are deleted.
	for _, l := range a.loaded {
		if l.inGraph != nil && l.inGraph.Spec.NodeName == node {
			a.setInGraph(l, a.finder.get(l.key))
		}
	}
	if pod == nil {
		return nil
	}
	key := cache.MetaObjectToName(pod).String()
	l := a.loaded[key]
	if l == nil {
		l = &loadedPod{key: key}
		a.loaded[key] = l
	}
	l.requests++
	a.setInGraph(l, a.finder.get(key))
	return l
}

// release ends a request's use of l, and reports whether the graph still had pod.
func (a *loadingAuthorizer) release(l *loadedPod, pod *corev1.Pod) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	same := l.inGraph != nil && l.inGraph.UID == pod.UID
	if l.requests--; l.requests == 0 {
		a.setInGraph(l, nil)
		delete(a.loaded, l.key)
	}
	return same
}

// setInGraph makes the graph hold pod under the name of l, or nothing if pod is nil. The caller holds mu.
func (a *loadingAuthorizer) setInGraph(l *loadedPod, pod *corev1.Pod) {
	if pod != nil && pod.Spec.NodeName == "" {
		pod = nil
	}
	if pod == l.inGraph {
		return
	}
	if pod == nil {
		a.graph.OnDelete(l.inGraph)
	} else {
		a.graph.OnAdd(pod, false) // This replaces the previous pod in one step.
	}
	l.inGraph = pod
}
