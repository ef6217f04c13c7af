package metricsapi

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternalversion "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
)

// process uses so many cores since it started, and a MiB.
type process struct {
	started time.Time
	cores   float64
}

// host is a node that serves /metrics/resource.
type host struct {
	runs   map[subject]process
	clock  time.Duration // is ahead by
	takes  time.Duration
	answer func(http.ResponseWriter) // in place of its figures
	down   bool
	asked  int
}

// site is a cluster in the time of a test: its hosts are reached without a network.
type site struct {
	t           *testing.T
	nodes, pods cache.Indexer
	nodeAPI     *Nodes
	podAPI      *Pods

	mu    sync.Mutex
	hosts map[string]*host
}

func within(t *testing.T, f func(*site)) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	synctest.Test(t, func(t *testing.T) {
		index := func() cache.Indexer {
			return cache.NewIndexer(cache.MetaNamespaceKeyFunc, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
		}
		s := &site{t: t, nodes: index(), pods: index(), hosts: map[string]*host{}}
		s.nodeAPI, s.podAPI = New(Config{Nodes: corelisters.NewNodeLister(s.nodes), Pods: corelisters.NewPodLister(s.pods), Transport: s})
		f(s)
		s.nodeAPI.Destroy()
		time.Sleep(shortest)
	})
}

func (s *site) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	h := s.hosts[r.URL.Hostname()]
	h.asked++
	takes := h.takes
	s.mu.Unlock()
	select {
	case <-time.After(takes):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w := httptest.NewRecorder()
	switch {
	case h.down || r.URL.Port() != "10250" || r.URL.Path != "/metrics/resource":
		return nil, errors.New("connection refused")
	case h.answer != nil:
		h.answer(w)
	default:
		promhttp.HandlerFor(h, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	}
	return w.Result(), nil
}

func (h *host) Gather() (out []*dto.MetricFamily, _ error) {
	for s, p := range h.runs {
		add := func(name string, v float64) {
			m := &dto.Metric{Gauge: &dto.Gauge{Value: &v}, TimestampMs: new(time.Now().Add(h.clock).UnixMilli())}
			of := "node_"
			if s != (subject{}) {
				of, m.Label = "container_", []*dto.LabelPair{{Name: new("container"), Value: &s.container}, {Name: new("namespace"), Value: &s.namespace}, {Name: new("pod"), Value: &s.pod}}
			}
			out = append(out, &dto.MetricFamily{Name: new(of + name), Type: dto.MetricType_GAUGE.Enum(), Metric: []*dto.Metric{m}})
		}
		add("cpu_usage_seconds_total", time.Since(p.started).Seconds()*p.cores)
		add("memory_working_set_bytes", 1<<20)
		if s != (subject{}) {
			add("start_time_seconds", float64(p.started.Unix()))
		}
	}
	return out, nil
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// change changes a host while no reading looks at it.
func (s *site) change(node string, f func(*host)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.hosts[node])
}

// node adds one that uses two cores.
func (s *site) node(name string, ready v1.ConditionStatus) {
	s.mu.Lock()
	s.hosts[name] = &host{runs: map[subject]process{{}: {time.Now().Add(-time.Hour), 2}}}
	s.mu.Unlock()
	s.must(s.nodes.Add(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"is": name}}, Status: v1.NodeStatus{
		Addresses: []v1.NodeAddress{{Type: v1.NodeHostName, Address: name}}, Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: ready}}}}))
}

// pod starts one with a container for each number of cores.
func (s *site) pod(namespace, name, node string, cores ...float64) {
	p := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: map[string]string{"is": name}}, Spec: v1.PodSpec{NodeName: node}}
	for i, n := range cores {
		c := fmt.Sprint("c", i)
		p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, v1.ContainerStatus{Name: c, State: v1.ContainerState{Running: &v1.ContainerStateRunning{StartedAt: metav1.Now()}}})
		s.change(node, func(h *host) { h.runs[subject{namespace, name, c}] = process{time.Now(), n} })
	}
	s.must(s.pods.Add(p))
}

func (s *site) asked(node string) (n int) {
	s.change(node, func(h *host) { n = h.asked })
	return n
}

func (s *site) rows(r rest.TableConvertor, o runtime.Object) string {
	table, err := r.ConvertToTable(s.t.Context(), o, nil)
	s.must(err)
	var out []string
	for _, row := range table.Rows {
		out = append(out, fmt.Sprintf("%s %s %s %s", row.Cells...))
	}
	return strings.Join(out, ", ")
}

// lists checks the table of a list, and how long it took.
func (s *site) lists(r rest.Lister, namespace string, o metainternalversion.ListOptions, takes time.Duration, want string) {
	s.t.Helper()
	began := time.Now()
	l, err := r.List(request.WithNamespace(s.t.Context(), namespace), &o)
	s.must(err)
	if got := s.rows(r, l); got != want || time.Since(began) != takes {
		s.t.Errorf("after %s: %q\nwant after %s: %q", time.Since(began), got, takes, want)
	}
}

func (s *site) lacks(r rest.Getter, name, why string) {
	s.t.Helper()
	if _, err := r.Get(request.WithNamespace(s.t.Context(), "shop"), name, nil); !apierrors.IsNotFound(err) || !strings.Contains(err.Error(), why) {
		s.t.Errorf("%s: %v; want that it is not found: %s", name, err, why)
	}
}

var all metainternalversion.ListOptions

func TestOnlyWhatIsAskedForIsRead(t *testing.T) {
	within(t, func(s *site) {
		s.node("a", v1.ConditionTrue)
		s.node("b", v1.ConditionFalse)
		s.pod("shop", "web", "a", 0.25, 0.5)
		s.pod("shop", "db", "b", 1)
		s.pod("shop", "done", "b")
		s.pod("other", "web", "b", 0.125)
		s.change("b", func(h *host) { h.runs[subject{"shop", "web", "c0"}] = process{time.Now(), 99} }) // which is not b's to say

		web := metainternalversion.ListOptions{LabelSelector: labels.SelectorFromSet(labels.Set{"is": "web"})}
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() { s.lists(s.podAPI, "shop", web, time.Second, "web 750m 2Mi 1s") })
		}
		wg.Wait()
		s.lists(s.podAPI, "shop", web, 0, "web 750m 2Mi 1s")
		if a, b := s.asked("a"), s.asked("b"); a != 2 || b != 0 {
			t.Errorf("the pod's node was read %d times, the other one %d", a, b)
		}
		time.Sleep(15 * time.Second)
		s.lists(s.podAPI, "shop", web, 0, "web 750m 2Mi 15s")
		s.lists(s.podAPI, "", all, time.Second, "web 125m 1Mi 1s, db 1 1Mi 1s, web 750m 2Mi 15s")
		s.lists(s.podAPI, "", metainternalversion.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.namespace", "other")}, 0, "web 125m 1Mi 1s")
		s.lists(s.nodeAPI, "", metainternalversion.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", "b")}, 0, "b 2 1Mi 1s")
		db, err := s.podAPI.Get(request.WithNamespace(s.t.Context(), "shop"), "db", nil)
		if s.must(err); s.rows(s.podAPI, db) != "db 1 1Mi 1s" {
			t.Errorf("got %+v", db)
		}
		s.lacks(s.podAPI, "done", "no container of it runs")
		s.lacks(s.podAPI, "none", `pods.metrics.k8s.io "none" not found`)

		time.Sleep(time.Hour)
		if a, b, known := s.asked("a"), s.asked("b"), len(s.nodeAPI.reader.nodes); a != 3 || b != 2 || known != 0 {
			t.Errorf("after an hour of quiet the nodes were read %d and %d times, and %d are remembered", a, b, known)
		}
	})
}

func TestNodesInTroubleSpoilNoAnswer(t *testing.T) {
	within(t, func(s *site) {
		for name, trouble := range map[string]func(*host){
			"well":    func(*host) {},
			"dead":    func(h *host) { h.takes = time.Hour },
			"slow":    func(h *host) { h.takes = 3 * time.Second },
			"stopped": func(h *host) { h.down = true },
			"refuses": func(h *host) { h.answer = func(w http.ResponseWriter) { w.WriteHeader(http.StatusForbidden) } },
			"blind":   func(h *host) { clear(h.runs) },
			"absurd":  func(h *host) { h.runs[subject{}] = process{time.Now(), math.NaN()} },
			"garbled": func(h *host) { h.answer = func(w http.ResponseWriter) { fmt.Fprint(w, "\xff\xff\xff\xff\xff\x7f") } },
			"endless": func(h *host) { h.answer = func(w http.ResponseWriter) { _, _ = w.Write(make([]byte, mostBytes+1)) } },
		} {
			s.node(name, v1.ConditionTrue)
			s.change(name, trouble)
		}
		s.node("lost", v1.ConditionUnknown)
		s.pod("shop", "web", "stopped", 1)

		s.lists(s.nodeAPI, "", all, patience, "well 2 1Mi 1s")
		s.lists(s.nodeAPI, "", all, 0, "well 2 1Mi 1s")
		for name, why := range map[string]string{"dead": "has not answered", "refuses": "status 403", "blind": "could not measure", "endless": "too large", "lost": "unreachable"} {
			s.lacks(s.nodeAPI, name, why)
		}
		s.lacks(s.podAPI, "web", "node stopped is not read: connection refused")
		time.Sleep(19 * time.Second)
		s.lists(s.nodeAPI, "", all, 0, "slow 2 1Mi 4s, well 2 1Mi 20s")
		if n := s.asked("lost"); n != 0 {
			t.Errorf("a node that the cluster has given up was read %d times", n)
		}
	})
}

func TestFiguresOutliveANodeByAMinute(t *testing.T) {
	within(t, func(s *site) {
		s.node("a", v1.ConditionTrue)
		s.lists(s.nodeAPI, "", all, time.Second, "a 2 1Mi 1s")
		s.change("a", func(h *host) { h.down = true })
		time.Sleep(40 * time.Second)
		s.lists(s.nodeAPI, "", all, 0, "a 2 1Mi 1s")
		time.Sleep(40 * time.Second)
		s.lists(s.nodeAPI, "", all, 0, "")
		synctest.Wait()
		s.change("a", func(h *host) { h.down = false })
		time.Sleep(fresh)
		s.lists(s.nodeAPI, "", all, 0, "")
		time.Sleep(2 * time.Second)
		s.lists(s.nodeAPI, "", all, 0, "a 2 1Mi 1m30s")
	})
}

func TestWhoAsksEachMinuteHasTheMeanOfIt(t *testing.T) {
	within(t, func(s *site) {
		s.node("a", v1.ConditionTrue)
		s.lists(s.nodeAPI, "", all, time.Second, "a 2 1Mi 1s")
		time.Sleep(61 * time.Second)
		s.lists(s.nodeAPI, "", all, 0, "a 2 1Mi 1m1s")
	})
}

func TestAPodIsNotItsPredecessor(t *testing.T) {
	within(t, func(s *site) {
		s.node("a", v1.ConditionTrue)
		s.pod("shop", "db", "a", 0.125)
		s.lists(s.podAPI, "shop", all, time.Second, "db 125m 1Mi 1s")
		time.Sleep(5 * time.Second)
		s.pod("shop", "db", "a", 1)
		s.lacks(s.podAPI, "db", "has not measured it yet")
		time.Sleep(10 * time.Second)
		s.lists(s.podAPI, "shop", all, 0, "db 1 1Mi 10s")

		time.Sleep(10 * time.Second)
		s.change("a", func(h *host) { delete(h.runs, subject{"shop", "db", "c0"}) })
		s.pod("shop", "web", "a", 1, 1)
		s.change("a", func(h *host) { delete(h.runs, subject{"shop", "web", "c1"}) })
		time.Sleep(5 * time.Second)
		s.lists(s.podAPI, "shop", all, 0, "") // half a pod is none
	})
}

func TestAClockThatIsSetChangesNoRate(t *testing.T) {
	within(t, func(s *site) {
		s.node("a", v1.ConditionTrue)
		s.lists(s.nodeAPI, "", all, time.Second, "a 2 1Mi 1s")
		for _, by := range []time.Duration{time.Hour, -time.Hour} {
			s.change("a", func(h *host) { h.clock = by })
			time.Sleep(20 * time.Second)
			s.lists(s.nodeAPI, "", all, 0, "a 2 1Mi 20s")
		}
	})
}

func TestThousandsOfNodesAreReadAtAPace(t *testing.T) {
	within(t, func(s *site) {
		const nodes, dead = 3000, 1000
		for i := range nodes {
			s.node(fmt.Sprint("n", i), v1.ConditionTrue)
			if i < dead {
				s.change(fmt.Sprint("n", i), func(h *host) { h.takes = time.Hour })
			}
		}
		began := time.Now()
		l, err := s.nodeAPI.List(s.t.Context(), &all)
		s.must(err)
		const readings = dead + 2*(nodes-dead)
		least := (readings - atOnce) * time.Second / perSecond
		if got, took := strings.Count(s.rows(s.nodeAPI, l), "Mi"), time.Since(began); got != nodes-dead || took < least-time.Millisecond || took > least+patience {
			t.Errorf("%d nodes after %s, want %d after %s", got, took, nodes-dead, least)
		}
	})
}
