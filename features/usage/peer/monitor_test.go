package peer

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// handlerTarget serves a request without a socket. The zero value is a host that is down.
type handlerTarget struct{ http.Handler }

func (h handlerTarget) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	if h.Handler == nil {
		return nil, hostapi.ErrUnreachable
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	recorder := httptest.NewRecorder()
	h.ServeHTTP(recorder, r)
	return recorder.Result(), nil
}

// site has two peers and the node n1, whose pod uses the PVC shop/data. It must run in a synctest bubble.
type site struct {
	t      *testing.T
	client *fake.Clientset
	caches informers.SharedInformerFactory
	dirs   [2]string
	stops  [2]func()

	mu       sync.Mutex
	peers    [2]*Monitor // nil while a peer is stopped
	leader   int
	report   *usage.Report // nil while the node is down
	requests int
}

func newSite(t *testing.T) *site {
	meta := metav1.ObjectMeta{Namespace: "shop", Name: "data", UID: "uid"}
	volume := corev1.Volume{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}
	s := &site{t: t, dirs: [2]string{t.TempDir(), t.TempDir()}, client: fake.NewSimpleClientset( //nolint:staticcheck // NewClientset spends seconds on field management.
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}},
		&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local"}, AllowVolumeExpansion: new(true)},
		&corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{NodeName: "n1", Volumes: []corev1.Volume{volume}}},
		&corev1.PersistentVolumeClaim{
			ObjectMeta: meta, Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: new("local")},
			Status: corev1.PersistentVolumeClaimStatus{Capacity: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("100Mi")}},
		},
	)}
	s.caches = informers.NewSharedInformerFactory(s.client, 0)
	if _, err := readCaches(s.caches); err == nil {
		t.Fatal("got objects from caches that have not started, want an error")
	}
	s.caches.Start(t.Context().Done())
	s.start(0)
	s.start(1)
	return s
}

func (s *site) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) peerTarget(i int) (target handlerTarget) {
	s.change(func() {
		if m := s.peers[i]; m != nil {
			target.Handler = m.Feature().Routes[0]
		}
	})
	return target
}

func (s *site) nodeTarget(hostclient.Host) hostapi.Target {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	report := s.report
	if report == nil {
		return handlerTarget{}
	}
	return handlerTarget{hostapi.Handle(usage.ReportRoute, func(context.Context, hostapi.None) (usage.Report, error) { return *report, nil })}
}

func (s *site) start(i int) {
	m := &Monitor{
		log: slog.New(slog.DiscardHandler), files: files(s.dirs[i]), node: s.nodeTarget,
		client:     func() (kubernetes.Interface, error) { return s.client, nil },
		leader:     func() hostapi.Target { return s.peerTarget(1 - i) },
		otherPeers: func() []hostapi.Target { return []hostapi.Target{s.peerTarget(1 - i)} },
		CephSpace:  func() *usage.Space { return new(percent(95)) },
		LeaderCaches: func() (caches informers.SharedInformerFactory) {
			s.change(func() {
				if s.leader == i {
					caches = s.caches
				}
			})
			return caches
		},
	}
	m.loadState()
	s.change(func() { s.peers[i] = m })
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := m.run(ctx); err != nil {
			s.t.Error(err)
		}
	})
	s.stops[i] = func() {
		cancel()
		running.Wait()
		s.change(func() { s.peers[i] = nil })
	}
}

func (s *site) fill(used int64) {
	report := volumeReport(percent(used), usage.Space{})
	report.Load, report.Warnings = &usage.Load{MilliCPU: 500, MemoryBytes: 1 << 30}, []health.Warning{{Code: health.DiskWorn}}
	s.change(func() { s.report = &report })
}

// expect checks the warnings of the running peers after some time.
func (s *site) expect(after time.Duration, want string) {
	s.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	for i, m := range s.peers {
		if m == nil {
			continue
		}
		if got := codes(m.Feature().Warnings()); got != want {
			s.t.Fatalf("peer %d: got the warnings %q, want %q", i, got, want)
		}
	}
}

func TestMonitor_WarningSurvivesFailoverRestartAndSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = roundInterval + stepInterval
		s := newSite(t)
		s.fill(60)
		s.expect(10*time.Minute, "")
		s.change(func() {
			if s.requests > 11 {
				t.Errorf("got %d requests to the node in 10 minutes, want one at the start and one a minute", s.requests)
			}
		})
		s.fill(100)
		s.expect(delay, "volume-full")
		first := s.peers[0].Feature().Warnings()[0]

		s.change(func() { s.report, s.leader = nil, 1 })
		s.stops[0]()
		s.expect(5*time.Minute, "volume-full")
		s.stops[1]()
		s.start(1)
		s.expect(0, "volume-full")
		s.dirs[0] = t.TempDir() // A new peer leads at once.
		s.change(func() { s.leader = 0 })
		s.start(0)
		s.expect(delay, "volume-full")
		m := s.peers[0]
		if got := m.Feature().Warnings()[0]; got != first || len(m.NodeWarnings()["n1"]) != 1 {
			t.Errorf("got %+v and the node's warnings %v, want %+v and one of the node", got, m.NodeWarnings(), first)
		}
		if latest, err := m.Latest(t.Context()); err != nil || len(latest.Volumes) != 1 || len(latest.Pools) != 1 || latest.Nodes["n1"].MilliCPU != 500 {
			t.Errorf("got %+v and the error %v, want the volume, Ceph and the node's load", latest, err)
		}
		events, err := s.client.CoreV1().Events("shop").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(events.Items) != 1 || events.Items[0].InvolvedObject.UID != "uid" || !strings.Contains(events.Items[0].Message, "150Mi") {
			t.Errorf("got %+v and the error %v, want one Event that proposes an expansion", events, err)
		}

		s.fill(60)
		s.expect(delay, "")
		s.fill(100)
		s.expect(delay, "volume-full")
		if err := s.client.CoreV1().PersistentVolumeClaims("shop").Delete(t.Context(), "data", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		s.expect(delay, "")
	})
}

func TestMonitor_RollbackLeavesNoWarningBehind(t *testing.T) {
	old := handlerTarget{http.NotFoundHandler()}
	saved := new(state).next(roundWith(0, map[string]usage.Report{"n1": {Warnings: []health.Warning{{Code: health.DiskWorn}}}}))
	reports := askNodes(t.Context(), func(hostclient.Host) hostapi.Target { return old }, []hostclient.Host{{Name: "n1"}})
	if got := saved.next(roundWith(1, reports)).Nodes["n1"].Warnings; len(got) > 0 {
		t.Errorf("got %v for a node without the route, want no warning", got)
	}
	m := &Monitor{log: slog.New(slog.DiscardHandler), files: files(t.TempDir()), leader: func() hostapi.Target { return old }}
	m.view.Store(newView(saved, nil))
	if m.step(t.Context(), nil); len(m.NodeWarnings()) > 0 {
		t.Errorf("got %v under a leader without the route, want no warning", m.NodeWarnings())
	}
	if s, err := m.files.readState(); err != nil || s.Format != format || len(s.Nodes) > 0 {
		t.Errorf("got the saved state %+v and the error %v, want an empty one", s, err)
	}
}

func TestMonitor_HistoryOfADeadNodeIsKeptAndCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.stops[1]()
		s.fill(10)
		s.expect(25*time.Hour, "")
		s.change(func() { s.report = nil })
		s.expect(time.Hour, "")
		s.stops[0]()
		if err := os.WriteFile(files(s.dirs[0]).statePath(), []byte("{damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		s.start(0)
		s.start(1)
		s.expect(2*roundInterval, "")
		for i, m := range s.peers {
			loads, err := m.NodeHistory(t.Context(), "n1")
			if err != nil || len(loads) < 23*12-1 || len(loads) > 23*12+1 {
				t.Fatalf("peer %d: got %d loads and the error %v, want those of 23 hours", i, len(loads), err)
			}
			if last := loads[len(loads)-1]; last.MilliCPU != 500 || last.MemoryBytes != 1<<30 || !last.Time.After(loads[0].Time) {
				t.Errorf("peer %d: got %+v as the last load, want the newest report", i, last)
			}
			if entries, err := os.ReadDir(s.dirs[i]); err != nil || int64(len(entries)) > samplesPerDay+1 {
				t.Errorf("peer %d: got %d files and the error %v, want at most %d", i, len(entries), err, samplesPerDay+1)
			}
		}
	})
}
