package poweroff

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/hostapi/hostapitest"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func testNode(name, bootID string, ready corev1.ConditionStatus) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{
		NodeInfo: corev1.NodeSystemInfo{BootID: bootID}, Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}},
	}}
}

// testConfig describes a single peer without noded or power control. A node's name says how it responds.
func testConfig(t *testing.T, nodes ...*corev1.Node) Config {
	local, booted := store.New(store.Options{}), time.Now()
	var off sync.Map
	return Config{
		StateDir: t.TempDir(), RuntimeDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Record: func(string) {},
		Boot:      sitepower.Boot{ID: "first", Uptime: func() time.Duration { return time.Since(booted) }},
		Records:   records.Store{Local: local, Proposer: store.NewLocal(local)},
		ClusterID: func() uint64 { return 1 },
		Voters:    func(context.Context) map[string]bool { return nil },
		Power:     func() (*power.Hosts, error) { return nil, errors.New("no API server") },
		Pods:      func() ([]*podtable.Row, error) { return nil, nil },
		Snapshot:  func(context.Context) error { return nil },
		ListHosts: func(context.Context) (hostclient.Hosts, error) {
			return hostclient.Hosts{Peers: []hostclient.Host{{Name: "self", Self: true}}, Nodes: hostclient.Nodes(nodes)}, nil
		},
		Target: fakeHosts(func(ctx context.Context, h hostclient.Host, request sitepower.Request) (sitepower.Status, error) {
			if _, isOff := off.Load(h.Name); isOff || h.Name == "dead" {
				<-ctx.Done()
				return sitepower.Status{}, hostapi.ErrUnreachable
			}
			if h.Name == "kubelet" {
				return sitepower.Status{}, hostapi.ErrUnsupported
			}
			if request.Phase >= sitepower.Nodes {
				off.Store(h.Name, true)
			}
			return sitepower.Status{IDs: request.IDs, Phase: request.Phase, Next: request.Phase + 1}, nil
		}),
	}
}

func fakeHosts(respond func(context.Context, hostclient.Host, sitepower.Request) (sitepower.Status, error)) hostclient.TargetFunc {
	return func(h hostclient.Host) hostapi.Target {
		return hostapitest.Func[sitepower.Request, sitepower.Status](func(ctx context.Context, _ string, request sitepower.Request) (sitepower.Status, error) {
			return respond(ctx, h, request)
		})
	}
}

// runManager runs a manager during f.
func runManager(t *testing.T, cfg Config, f func(*Manager)) {
	ctx, cancel := context.WithCancel(t.Context())
	m, done := New(cfg), make(chan error)
	go func() { done <- m.Run(ctx) }()
	defer func() { cancel(); must(t, <-done) }()
	synctest.Wait()
	f(m)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestStart_DoesNotWaitForDeadNodesOrKubelets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := []*corev1.Node{testNode("dead", "1", "True"), testNode("kubelet", "1", "True")}
		for i := range 200 {
			nodes = append(nodes, testNode(fmt.Sprint("node", i), "1", "True"))
		}
		runManager(t, testConfig(t, nodes...), func(m *Manager) {
			plan, err := m.start(t.Context(), powerapi.PoweroffRequest{Deadline: time.Hour, DryRun: true})
			if notes := fmt.Sprint(plan.Notes); !strings.Contains(notes, "stay on: kubelet") || !strings.Contains(notes, "stay on: dead") {
				t.Errorf("got the notes %s, want the dead and the kubelet node", notes)
			}
			if must(t, err); m.Paused() {
				t.Fatal("got a pause after a dry run, want none")
			}
			_, err = m.start(t.Context(), powerapi.PoweroffRequest{Deadline: time.Hour})
			must(t, err)
			time.Sleep(20 * time.Second)
			got := m.progress()
			if !got.Done || len(got.Problems) != 2 || !strings.HasPrefix(got.Problems[0], "dead may still be on") || !strings.Contains(got.Problems[1], hostapi.ErrUnsupported.Error()) {
				t.Errorf("got %+v, want the last phase, and the dead and the kubelet node as problems", got)
			}
		})
	})
}

func TestPause_AfterABoot(t *testing.T) {
	for name, c := range map[string]struct {
		clusterBefore, clusterAfter uint64
		ended, want                 bool
	}{
		"continues":                         {1, 1, false, true},
		"is published if it was only local": {0, 1, false, true},
		"is void after a restore":           {1, 2, false, false},
		"is not renewed by a late peer":     {1, 1, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := testConfig(t)
			cfg.ClusterID = func() uint64 { return c.clusterBefore }
			before := New(cfg)
			must(t, before.beginPause(t.Context()))
			if c.ended {
				must(t, before.pause.deleteRecord(t.Context()))
			}
			cfg.Boot.ID, cfg.ClusterID = "second", func() uint64 { return c.clusterAfter }
			runManager(t, cfg, func(m *Manager) {
				if record, _, _ := m.pause.read(); m.Paused() != c.want || record.PoweredOn != c.want {
					t.Errorf("%s: got paused=%v and %+v, want paused and powered on to be %v", name, m.Paused(), record, c.want)
				}
			})
		})
	}
}

func TestAwaitHosts_EndsThePauseAfterTheLimitDespiteElections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(testConfig(t, testNode("lost", "1", "Unknown")))
		must(t, m.pause.writeRecord(t.Context(), bootIDs{"lost": "1"}, false))
		var upgrading atomic.Bool
		registry := &operations.Registry{Sources: map[operation.Kind]operations.Source{operation.Poweroff: m.Unfinished}}
		upgrade := registry.UnlessSuspended(operation.Upgrade, func(context.Context) error { upgrading.Store(true); return nil })
		go func() { _ = upgrade(t.Context()) }()
		for _, wantPaused := range []bool{true, false} {
			term, cancel := context.WithTimeout(t.Context(), maxWait*2/3)
			record, version, _ := m.pause.read()
			m.awaitHosts(term, nil, record, version)
			cancel()
			if m.Paused() != wantPaused || upgrading.Load() == wantPaused || strings.Contains(fmt.Sprint(m.Warnings()), "more for lost") != wantPaused {
				t.Errorf("got paused=%v, upgrading=%v and %v, want paused=%v", m.Paused(), upgrading.Load(), m.Warnings(), wantPaused)
			}
		}
	})
}

func TestTargetsToStart_OnlyHostsThatThePoweroffStopped(t *testing.T) {
	hostsOf := func(nodes ...*corev1.Node) (hosts []host) {
		for _, node := range nodes {
			hosts = append(hosts, host{name: node.Name, node: node, target: &power.Target{Node: node}})
		}
		return hosts
	}
	switchedOff, down, stale := testNode("switched-off", "1", "False"), testNode("down", "1", "Unknown"), testNode("stale", "1", "True")
	switchedOff.Spec.Taints = []corev1.Taint{{Key: machine.PoweredOffTaint}}
	expected := expectedHosts(hostsOf(switchedOff, down, stale, testNode("back", "1", "True"), testNode("booting", "1", "True")), nil)
	missing := missingHosts(hostsOf(switchedOff, down, stale, testNode("back", "2", "True"), testNode("booting", "2", "False")), expected, false)
	if got, want := summarize(hostNames(missing)), "booting, stale"; got != want {
		t.Errorf("got the missing hosts %q, want %q", got, want)
	}
	if got := targetsToStart(missing, expected); len(got) != 1 || got[0].Node != stale {
		t.Errorf("got the targets %v, want only the node with the stale status", got)
	}
}

func TestCancel_ReportsAnUnreachableHostEveryTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runManager(t, testConfig(t, testNode("dead", "1", "True")), func(m *Manager) {
			_, err := m.start(t.Context(), powerapi.PoweroffRequest{Deadline: time.Hour})
			must(t, err)
			for attempt := range 2 {
				if got, err := m.cancel(t.Context()); err != nil || len(got.Problems) != 1 || m.Paused() {
					t.Errorf("attempt %d: got %+v, %v and paused=%v, want one problem and no pause", attempt, got, err, m.Paused())
				}
			}
		})
	})
}

func TestPoweroff_RecordsHostsThatBootMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var bootID atomic.Value
		bootID.Store("1")
		cfg := testConfig(t)
		cfg.ListHosts = func(context.Context) (hostclient.Hosts, error) {
			return hostclient.Hosts{Nodes: hostclient.Nodes([]*corev1.Node{testNode("late", bootID.Load().(string), "True")})}, nil
		}
		cfg.Snapshot = func(context.Context) error { bootID.Store("2"); return nil }
		runManager(t, cfg, func(m *Manager) {
			_, err := m.start(t.Context(), powerapi.PoweroffRequest{Deadline: time.Hour})
			must(t, err)
			for !m.progress().Done {
				time.Sleep(time.Second)
			}
			off := []host{{name: "late", node: testNode("late", "2", "False"), target: &power.Target{}}}
			if expected := m.pause.expected(); len(targetsToStart(off, expected)) != 1 {
				t.Errorf("got no host to start with the boot IDs %v, want the host that booted during the power-off", expected)
			}
		})
	})
}

func TestCancel_ReachesARunningHostThatIsMarkedAsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		starting, dead := testNode("starting", "1", "True"), testNode("dead", "1", "Unknown")
		starting.Spec.Taints = []corev1.Taint{{Key: machine.PoweredOffTaint}}
		dead.Spec.Taints = starting.Spec.Taints
		cfg := testConfig(t, starting, dead)
		var cancelled atomic.Bool
		target := cfg.Target
		cfg.Target = fakeHosts(func(ctx context.Context, h hostclient.Host, request sitepower.Request) (sitepower.Status, error) {
			if h.Name == starting.Name && request.Cancel {
				cancelled.Store(true)
			}
			return hostapi.Call(ctx, target(h), sitepower.NodeRoute, request)
		})
		runManager(t, cfg, func(m *Manager) {
			_, err := m.start(t.Context(), powerapi.PoweroffRequest{Deadline: time.Hour})
			must(t, err)
			if got, err := m.cancel(t.Context()); err != nil || len(got.Problems) != 0 || !cancelled.Load() {
				t.Errorf("got %+v, %v and cancelled=%v, want the running host cancelled and no problem", got, err, cancelled.Load())
			}
		})
	})
}
