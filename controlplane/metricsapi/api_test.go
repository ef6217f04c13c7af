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

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// fakeProcess has used a constant number of cores since it started, and 1 MiB of memory.
type fakeProcess struct {
	started time.Time
	cores   float64
}

// fakeNode serves /metrics/resource.
type fakeNode struct {
	processes        map[containerKey]fakeProcess
	clockOffset      time.Duration // how far the node's clock is ahead
	latency          time.Duration
	responseOverride func(http.ResponseWriter) // if set, replaces the metrics response
	down             bool
	scrapeCount      int
}

// testCluster is a cluster in synctest's fake time. It is also the transport to its nodes.
type testCluster struct {
	t           *testing.T
	nodes, pods cache.Indexer
	nodeAPI     *Nodes
	podAPI      *Pods

	mu    sync.Mutex
	hosts map[string]*fakeNode
}

func withCluster(t *testing.T, f func(*testCluster)) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	synctest.Test(t, func(t *testing.T) {
		index := func() cache.Indexer {
			return cache.NewIndexer(cache.MetaNamespaceKeyFunc, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
		}
		s := &testCluster{t: t, nodes: index(), pods: index(), hosts: map[string]*fakeNode{}}
		s.nodeAPI, s.podAPI = New(Config{Nodes: corelisters.NewNodeLister(s.nodes), Pods: corelisters.NewPodLister(s.pods), Transport: s})
		f(s)
		s.nodeAPI.Destroy()
		time.Sleep(minCPURateWindow)
	})
}

func (s *testCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	h := s.hosts[r.URL.Hostname()]
	h.scrapeCount++
	latency := h.latency
	s.mu.Unlock()
	select {
	case <-time.After(latency):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w := httptest.NewRecorder()
	switch {
	case h.down || r.URL.Port() != "10250" || r.URL.Path != "/metrics/resource":
		return nil, errors.New("connection refused")
	case h.responseOverride != nil:
		h.responseOverride(w)
	default:
		promhttp.HandlerFor(h, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	}
	return w.Result(), nil
}

func (h *fakeNode) Gather() (out []*dto.MetricFamily, _ error) {
	for s, p := range h.processes {
		add := func(name string, v float64) {
			m := &dto.Metric{Gauge: &dto.Gauge{Value: &v}, TimestampMs: new(time.Now().Add(h.clockOffset).UnixMilli())}
			of := "node_"
			if s != (containerKey{}) {
				of, m.Label = "container_", []*dto.LabelPair{{Name: new("container"), Value: &s.container}, {Name: new("namespace"), Value: &s.namespace}, {Name: new("pod"), Value: &s.pod}}
			}
			out = append(out, &dto.MetricFamily{Name: new(of + name), Type: dto.MetricType_GAUGE.Enum(), Metric: []*dto.Metric{m}})
		}
		add("cpu_usage_seconds_total", time.Since(p.started).Seconds()*p.cores)
		add("memory_working_set_bytes", 1<<20)
		if s != (containerKey{}) {
			add("start_time_seconds", float64(p.started.Unix()))
		}
	}
	return out, nil
}

func (s *testCluster) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// updateNode modifies a node under the lock that scrapes take.
func (s *testCluster) updateNode(node string, f func(*fakeNode)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.hosts[node])
}

// addNode adds a node that uses two cores.
func (s *testCluster) addNode(name string, ready v1.ConditionStatus) {
	s.mu.Lock()
	s.hosts[name] = &fakeNode{processes: map[containerKey]fakeProcess{{}: {time.Now().Add(-time.Hour), 2}}}
	s.mu.Unlock()
	s.must(s.nodes.Add(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"is": name}}, Status: v1.NodeStatus{
		Addresses: []v1.NodeAddress{{Type: v1.NodeHostName, Address: name}}, Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: ready}}}}))
}

// addPod starts a pod with one container for each value in cores.
func (s *testCluster) addPod(namespace, name, node string, cores ...float64) {
	p := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: map[string]string{"is": name}}, Spec: v1.PodSpec{NodeName: node}}
	for i, n := range cores {
		c := fmt.Sprint("c", i)
		p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, v1.ContainerStatus{Name: c, State: v1.ContainerState{Running: &v1.ContainerStateRunning{StartedAt: metav1.Now()}}})
		s.updateNode(node, func(h *fakeNode) { h.processes[containerKey{namespace, name, c}] = fakeProcess{time.Now(), n} })
	}
	s.must(s.pods.Add(p))
}

func (s *testCluster) scrapeCount(node string) (n int) {
	s.updateNode(node, func(h *fakeNode) { n = h.scrapeCount })
	return n
}

func (s *testCluster) tableRows(r rest.TableConvertor, o runtime.Object) string {
	table, err := r.ConvertToTable(s.t.Context(), o, nil)
	s.must(err)
	var out []string
	for _, row := range table.Rows {
		out = append(out, fmt.Sprintf("%s %s %s %s", row.Cells...))
	}
	return strings.Join(out, ", ")
}

// checkList checks the rows of a list and how long the list took.
func (s *testCluster) checkList(r rest.Lister, namespace string, o metainternalversion.ListOptions, latency time.Duration, want string) {
	s.t.Helper()
	began := time.Now()
	l, err := r.List(request.WithNamespace(s.t.Context(), namespace), &o)
	s.must(err)
	if got := s.tableRows(r, l); got != want || time.Since(began) != latency {
		s.t.Errorf("after %s: %q\nwant after %s: %q", time.Since(began), got, latency, want)
	}
}

func (s *testCluster) checkNotFound(r rest.Getter, name, why string) {
	s.t.Helper()
	if _, err := r.Get(request.WithNamespace(s.t.Context(), "shop"), name, nil); !apierrors.IsNotFound(err) || !strings.Contains(err.Error(), why) {
		s.t.Errorf("%s: got %v, want NotFound with %q", name, err, why)
	}
}

var listAllOptions metainternalversion.ListOptions

func TestScrape_OnlyOnDemand(t *testing.T) {
	withCluster(t, func(s *testCluster) {
		s.addNode("a", v1.ConditionTrue)
		s.addNode("b", v1.ConditionFalse)
		s.addPod("shop", "web", "a", 0.25, 0.5)
		s.addPod("shop", "db", "b", 1)
		s.addPod("shop", "done", "b")
		s.addPod("other", "web", "b", 0.125)
		s.updateNode("b", func(h *fakeNode) { h.processes[containerKey{"shop", "web", "c0"}] = fakeProcess{time.Now(), 99} }) // b reports a pod of another node, which must be ignored

		web := metainternalversion.ListOptions{LabelSelector: labels.SelectorFromSet(labels.Set{"is": "web"})}
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() { s.checkList(s.podAPI, "shop", web, time.Second, "web 750m 2Mi 1s") })
		}
		wg.Wait()
		s.checkList(s.podAPI, "shop", web, 0, "web 750m 2Mi 1s")
		if a, b := s.scrapeCount("a"), s.scrapeCount("b"); a != 2 || b != 0 {
			t.Errorf("got %d scrapes of the pod's node and %d of the other, want 2 and 0", a, b)
		}
		time.Sleep(15 * time.Second)
		s.checkList(s.podAPI, "shop", web, 0, "web 750m 2Mi 15s")
		s.checkList(s.podAPI, "", listAllOptions, time.Second, "web 125m 1Mi 1s, db 1 1Mi 1s, web 750m 2Mi 15s")
		s.checkList(s.podAPI, "", metainternalversion.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.namespace", "other")}, 0, "web 125m 1Mi 1s")
		s.checkList(s.nodeAPI, "", metainternalversion.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", "b")}, 0, "b 2 1Mi 1s")
		db, err := s.podAPI.Get(request.WithNamespace(s.t.Context(), "shop"), "db", nil)
		if s.must(err); s.tableRows(s.podAPI, db) != "db 1 1Mi 1s" {
			t.Errorf("got %+v, want 1 core and 1Mi over 1s", db)
		}
		s.checkNotFound(s.podAPI, "done", "the pod has no running container")
		s.checkNotFound(s.podAPI, "none", `pods.metrics.k8s.io "none" not found`)

		time.Sleep(time.Hour)
		if a, b, known := s.scrapeCount("a"), s.scrapeCount("b"), len(s.nodeAPI.scraper.nodes); a != 3 || b != 2 || known != 0 {
			t.Errorf("after an idle hour: got %d and %d scrapes and %d cached nodes, want 3, 2 and 0", a, b, known)
		}
	})
}

func TestList_OmitsFailingNodes(t *testing.T) {
	withCluster(t, func(s *testCluster) {
		for name, fault := range map[string]func(*fakeNode){
			"well":    func(*fakeNode) {},
			"dead":    func(h *fakeNode) { h.latency = time.Hour },
			"slow":    func(h *fakeNode) { h.latency = 3 * time.Second },
			"stopped": func(h *fakeNode) { h.down = true },
			"refuses": func(h *fakeNode) {
				h.responseOverride = func(w http.ResponseWriter) { w.WriteHeader(http.StatusForbidden) }
			},
			"blind":  func(h *fakeNode) { clear(h.processes) },
			"absurd": func(h *fakeNode) { h.processes[containerKey{}] = fakeProcess{time.Now(), math.NaN()} },
			"garbled": func(h *fakeNode) {
				h.responseOverride = func(w http.ResponseWriter) { fmt.Fprint(w, "\xff\xff\xff\xff\xff\x7f") }
			},
			"endless": func(h *fakeNode) {
				h.responseOverride = func(w http.ResponseWriter) { _, _ = w.Write(make([]byte, maxResponseBytes+1)) }
			},
		} {
			s.addNode(name, v1.ConditionTrue)
			s.updateNode(name, fault)
		}
		s.addNode("lost", v1.ConditionUnknown)
		s.addPod("shop", "web", "stopped", 1)

		s.checkList(s.nodeAPI, "", listAllOptions, slowScrapeThreshold, "well 2 1Mi 1s")
		s.checkList(s.nodeAPI, "", listAllOptions, 0, "well 2 1Mi 1s")
		for name, why := range map[string]string{"dead": "did not respond", "refuses": "status 403", "blind": "reported no CPU usage", "endless": "too large", "lost": "unreachable"} {
			s.checkNotFound(s.nodeAPI, name, why)
		}
		s.checkNotFound(s.podAPI, "web", "cannot scrape node stopped: connection refused")
		time.Sleep(19 * time.Second)
		s.checkList(s.nodeAPI, "", listAllOptions, 0, "slow 2 1Mi 4s, well 2 1Mi 20s")
		if n := s.scrapeCount("lost"); n != 0 {
			t.Errorf("got %d scrapes of an unreachable node, want 0", n)
		}
	})
}

func TestList_ServesStaleMetricsForAMinute(t *testing.T) {
	withCluster(t, func(s *testCluster) {
		s.addNode("a", v1.ConditionTrue)
		s.checkList(s.nodeAPI, "", listAllOptions, time.Second, "a 2 1Mi 1s")
		s.updateNode("a", func(h *fakeNode) { h.down = true })
		time.Sleep(40 * time.Second)
		s.checkList(s.nodeAPI, "", listAllOptions, 0, "a 2 1Mi 1s")
		time.Sleep(40 * time.Second)
		s.checkList(s.nodeAPI, "", listAllOptions, 0, "")
		synctest.Wait()
		s.updateNode("a", func(h *fakeNode) { h.down = false })
		time.Sleep(cacheTTL)
		s.checkList(s.nodeAPI, "", listAllOptions, 0, "")
		time.Sleep(2 * time.Second)
		s.checkList(s.nodeAPI, "", listAllOptions, 0, "a 2 1Mi 1m30s")
	})
}

func TestList_WindowSpansPollInterval(t *testing.T) {
	withCluster(t, func(s *testCluster) {
		s.addNode("a", v1.ConditionTrue)
		s.checkList(s.nodeAPI, "", listAllOptions, time.Second, "a 2 1Mi 1s")
		time.Sleep(61 * time.Second)
		s.checkList(s.nodeAPI, "", listAllOptions, 0, "a 2 1Mi 1m1s")
	})
}

func TestPodMetrics_IgnorePreviousPodOfSameName(t *testing.T) {
	withCluster(t, func(s *testCluster) {
		s.addNode("a", v1.ConditionTrue)
		s.addPod("shop", "db", "a", 0.125)
		s.checkList(s.podAPI, "shop", listAllOptions, time.Second, "db 125m 1Mi 1s")
		time.Sleep(5 * time.Second)
		s.addPod("shop", "db", "a", 1)
		s.checkNotFound(s.podAPI, "db", "has not measured it yet")
		time.Sleep(10 * time.Second)
		s.checkList(s.podAPI, "shop", listAllOptions, 0, "db 1 1Mi 10s")

		time.Sleep(10 * time.Second)
		s.updateNode("a", func(h *fakeNode) { delete(h.processes, containerKey{"shop", "db", "c0"}) })
		s.addPod("shop", "web", "a", 1, 1)
		s.updateNode("a", func(h *fakeNode) { delete(h.processes, containerKey{"shop", "web", "c1"}) })
		time.Sleep(5 * time.Second)
		s.checkList(s.podAPI, "shop", listAllOptions, 0, "") // a pod with incomplete metrics is omitted
	})
}

func TestCPURate_IgnoresNodeClockJump(t *testing.T) {
	withCluster(t, func(s *testCluster) {
		s.addNode("a", v1.ConditionTrue)
		s.checkList(s.nodeAPI, "", listAllOptions, time.Second, "a 2 1Mi 1s")
		for _, by := range []time.Duration{time.Hour, -time.Hour} {
			s.updateNode("a", func(h *fakeNode) { h.clockOffset = by })
			time.Sleep(20 * time.Second)
			s.checkList(s.nodeAPI, "", listAllOptions, 0, "a 2 1Mi 20s")
		}
	})
}

func TestScrape_RateLimitedWithThousandsOfNodes(t *testing.T) {
	withCluster(t, func(s *testCluster) {
		const nodes, dead = 3000, 1000
		for i := range nodes {
			s.addNode(fmt.Sprint("n", i), v1.ConditionTrue)
			if i < dead {
				s.updateNode(fmt.Sprint("n", i), func(h *fakeNode) { h.latency = time.Hour })
			}
		}
		began := time.Now()
		l, err := s.nodeAPI.List(s.t.Context(), &listAllOptions)
		s.must(err)
		const readings = dead + 2*(nodes-dead)
		least := (readings - scrapeBurst) * time.Second / scrapesPerSecond
		if got, took := strings.Count(s.tableRows(s.nodeAPI, l), "Mi"), time.Since(began); got != nodes-dead || took < least-time.Millisecond || took > least+slowScrapeThreshold {
			t.Errorf("%d nodes after %s, want %d after %s", got, took, nodes-dead, least)
		}
	})
}

func TestListMatching_DecodesOnlySelectedPods(t *testing.T) {
	informer := cache.NewSharedIndexInformer(&cache.ListWatch{}, &v1.Pod{}, 0, nil)
	for _, name := range []string{"web", "db"} {
		if err := informer.GetIndexer().Add(&v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}}); err != nil {
			t.Fatal(err)
		}
	}
	decoded := 0
	source := podtable.NewLister(informer).PodLister(func(row *podtable.Row) *v1.Pod {
		decoded++
		return row.Pod()
	})
	pods, err := listMatching(source.Pods(""), &metainternalversion.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", "db")})
	if err != nil || len(pods) != 1 || pods[0].Name != "db" || decoded != 1 {
		t.Errorf("got %v and the error %v after decoding %d pods, want only db", pods, err, decoded)
	}
}
