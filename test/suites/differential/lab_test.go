//go:build system

package differential

import (
	"cmp"
	"context"
	"net/http/httptest"
	"path"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	schedulerv1 "k8s.io/kube-scheduler/config/v1"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// twin holds one value for each control plane.
type twin[T any] [2]T

// The indexes of a twin.
const (
	ours     = 0
	upstream = 1
)

var sideNames = twin[string]{"Tripod", "upstream"}

// lab is the two control planes, which all histories share.
type lab struct {
	ctx    context.Context
	sides  twin[*side]
	rounds *rounds
	runs   atomic.Int64
}

// side is one control plane, with what its watches have shown of each running history.
type side struct {
	plane  *plane.Plane
	client *kubernetes.Clientset
	rounds *rounds

	mu      sync.Mutex
	records map[string]*record // by namespace
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startLab starts both control planes. overlay is empty, or the file of source replacements for Tripod.
func startLab(t *testing.T, overlay string) *lab {
	l := &lab{ctx: t.Context(), rounds: startRounds(t)}
	for i := range l.sides {
		l.sides[i] = &side{rounds: l.rounds, records: map[string]*record{}}
	}
	l.sides[ours].plane, l.sides[upstream].plane = plane.Pair(t, plane.PairOptions{
		FeatureGates: []string{"StatefulSetRecreateStrategy"},
		Overlay:      overlay,
		Extenders: func(isOurs bool) []schedulerv1.Extender {
			s := l.sides[upstream]
			if isOurs {
				s = l.sides[ours]
			}
			server := httptest.NewServer(extender{s})
			t.Cleanup(server.Close)
			return []schedulerv1.Extender{extenderConfig(server.URL)}
		},
	})
	for _, s := range l.sides {
		config := s.plane.Config(t)
		config.WarningHandler = rest.NoWarnings{}
		s.client = kubernetes.NewForConfigOrDie(config)
		s.watch(t)
		// Both sides stop evictions when no node of the cluster is ready.
		_, err := s.client.CoreV1().Nodes().Create(t.Context(), newNode("always-ready", nil, nil), metav1.CreateOptions{})
		must(t, err)
		must(t, createClasses(t.Context(), s.client))
	}
	return l
}

func (s *side) watch(t *testing.T) {
	factory := informers.NewSharedInformerFactory(s.client, 0)
	t.Cleanup(factory.Shutdown)
	for _, k := range kinds {
		informer, err := factory.ForResource(k.resource)
		must(t, err)
		_, err = informer.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(o any) { s.onEvent(nil, o) },
			UpdateFunc: s.onEvent,
			DeleteFunc: func(o any) {
				if tombstone, ok := o.(cache.DeletedFinalStateUnknown); ok {
					o = tombstone.Obj
				}
				s.onEvent(o, nil)
			},
		})
		must(t, err)
	}
	factory.Start(t.Context().Done())
	factory.WaitForCacheSync(t.Context().Done())
}

// maxWrites between two comparisons show that a history is in a loop. It then stops delaying the other histories.
const maxWrites = 300

func (s *side) onEvent(before, after any) {
	old, _ := before.(object)
	current, _ := after.(object)
	o := cmp.Or(current, old)
	s.withRecord(cmp.Or(o.GetNamespace(), o.GetLabels()[historyLabel]), func(r *record) {
		if r.apply(old, current) && r.writes < maxWrites {
			s.rounds.noteWrite()
		}
	})
}

// withRecord calls f with the lock held, if a history runs in the namespace.
func (s *side) withRecord(namespace string, f func(*record)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.records[namespace]; r != nil {
		f(r)
	}
}

// request returns a request for the collection of o's kind. It is not repeated, because a refusal is a result.
func (s *side) request(verb, namespace string, o object) *rest.Request {
	k := kinds[kindIndex(o)]
	prefix := path.Join("/apis", k.resource.Group, k.resource.Version)
	client := s.client.CoreV1().RESTClient()
	switch k.resource.Group {
	case corev1.GroupName:
		prefix = "/api/v1"
	case "apps":
		client = s.client.AppsV1().RESTClient()
	case "batch":
		client = s.client.BatchV1().RESTClient()
	case "policy":
		client = s.client.PolicyV1().RESTClient()
	}
	return client.Verb(verb).AbsPath(prefix).NamespaceIfScoped(namespace, !k.clusterScoped).Resource(k.resource.Resource).MaxRetries(0)
}
