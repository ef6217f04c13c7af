package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// measureReadyDuration returns how long the Node stays Ready, up to d.
func measureReadyDuration(t *testing.T, c *fake.Clientset, d time.Duration) time.Duration {
	t.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		n, err := c.CoreV1().Nodes().Get(context.Background(), "n1", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if s, _ := ready(n); s != v1.ConditionTrue || time.Since(began) >= d {
			return time.Since(began)
		}
	}
}

// A runtime or network outage of under 30 seconds leaves the node Ready, so its pods stay in their Services. A longer
// outage is reported.
func TestReadiness_ToleratesShortOutage(t *testing.T) {
	for _, part := range []string{"refuses", "hangs", "network"} {
		synctest.Test(t, func(t *testing.T) {
			c, rt := fake.NewClientset(), &runtimeFake{}
			var network error
			m := manager(t, c, rt, func() error {
				rt.mu.Lock()
				defer rt.mu.Unlock()
				return network
			})
			fail := func(err error) {
				rt.mu.Lock()
				defer rt.mu.Unlock()
				if part == "network" {
					network = err
					return
				}
				rt.err, rt.hangs = err, part == "hangs" && err != nil
			}
			run(t, m)
			eventually(t, m, c, "ready", func(n *v1.Node) bool { s, _ := ready(n); return s == v1.ConditionTrue })
			for range 3 {
				fail(errors.New("connection refused"))
				m.Kick()
				if d := measureReadyDuration(t, c, 15*time.Second); d < 15*time.Second {
					t.Errorf("%s: not ready after %s", part, d)
				}
				fail(nil)
				if d := measureReadyDuration(t, c, time.Minute); d < time.Minute {
					t.Errorf("%s: not ready %s after recovery", part, d)
				}
			}
			fail(errors.New("connection refused"))
			if d := measureReadyDuration(t, c, 2*time.Minute); d < 20*time.Second || d > 51*time.Second {
				t.Errorf("%s permanently: got NotReady after %s, want 20s to 51s", part, d)
			}
		})
	}
}

// The node stays Ready when noded and the runtime restart together, as in an upgrade. After a reboot it does not,
// because its pods are gone.
func TestReadiness_SurvivesRestartButNotReboot(t *testing.T) {
	for boot, want := range map[string]time.Duration{line("/proc/sys/kernel/random/boot_id"): 10 * time.Second, "another": 0} {
		synctest.Test(t, func(t *testing.T) {
			c := fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}, Status: v1.NodeStatus{NodeInfo: v1.NodeSystemInfo{BootID: boot},
				Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}}}})
			run(t, manager(t, c, &runtimeFake{err: errors.New("connection refused")}, nil))
			synctest.Wait()
			if d := measureReadyDuration(t, c, 10*time.Second); d != want {
				t.Errorf("boot %s: ready for %s, want %s", boot, d, want)
			}
		})
	}
}

type runtimeWithSandbox struct {
	*runtimeFake
	state   runtimeapi.PodSandboxState
	listErr error
}

func (r runtimeWithSandbox) ListPodSandbox(context.Context, *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error) {
	return []*runtimeapi.PodSandbox{{State: r.state}}, r.listErr
}

func TestReadiness_SandboxFaultSparesRunningPods(t *testing.T) {
	for name, c := range map[string]struct {
		state   runtimeapi.PodSandboxState
		listErr error
		status  v1.ConditionStatus
		reason  string
	}{
		"a pod runs":         {runtimeapi.PodSandboxState_SANDBOX_READY, nil, v1.ConditionTrue, kubenode.ReasonSandboxUnavailable},
		"the list times out": {runtimeapi.PodSandboxState_SANDBOX_NOTREADY, context.DeadlineExceeded, v1.ConditionTrue, kubenode.ReasonSandboxUnavailable},
		"no pod runs":        {runtimeapi.PodSandboxState_SANDBOX_NOTREADY, nil, v1.ConditionFalse, "KubeletNotReady"},
	} {
		m, n, fault := manager(t, fake.NewClientset(), nil, nil), &v1.Node{}, errors.New("the sandbox image is missing")
		m.cfg.Runtime, m.cfg.Sandboxes = runtimeWithSandbox{&runtimeFake{}, c.state, c.listErr}, func() error { return fault }
		m.status(t.Context(), n)
		if got := kubenode.ReadyCondition(n); got.Status != c.status || got.Reason != c.reason || got.Message != fault.Error() {
			t.Errorf("%s: got %+v, want %s, %s and the fault", name, got, c.status, c.reason)
		}
		fault = nil
		m.status(t.Context(), n)
		if got := kubenode.ReadyCondition(n); got.Reason != "KubeletReady" {
			t.Errorf("%s: got %+v after the repair, want KubeletReady", name, got)
		}
	}
}

func TestReadiness_CarriesACriticalProblem(t *testing.T) {
	m, n := manager(t, fake.NewClientset(), &runtimeFake{}, nil), &v1.Node{}
	m.SetCriticalProblem("cluster-dns-failing: down")
	m.status(t.Context(), n)
	got := kubenode.ReadyCondition(n)
	if got.Status != v1.ConditionTrue || got.Reason != kubenode.ReasonCriticalProblem || got.Message != "cluster-dns-failing: down" {
		t.Errorf("got %+v, want a true condition with the problem", got)
	}
	m.SetCriticalProblem("")
	m.status(t.Context(), n)
	if got := kubenode.ReadyCondition(n); got.Reason != "KubeletReady" {
		t.Errorf("got %+v after the repair, want KubeletReady", got)
	}
}

// A Node that is deleted during a status update is registered again without extra delay.
func TestStatusUpdate_ReregistersDeletedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}})
		m := manager(t, c, &runtimeFake{}, nil)
		first := true
		c.PrependReactor("patch", "nodes", func(a ktesting.Action) (bool, runtime.Object, error) {
			if !first || a.GetSubresource() != "status" {
				return false, nil, nil
			}
			first = false
			handled, o, err := ktesting.ObjectReaction(c.Tracker())(a)
			if derr := c.Tracker().Delete(v1.SchemeGroupVersion.WithResource("nodes"), "", "n1"); derr != nil {
				t.Error(derr)
			}
			m.Deleted()
			return handled, o, err
		})
		run(t, m)
		time.Sleep(20 * time.Second)
		if _, err := c.CoreV1().Nodes().Get(context.Background(), "n1", metav1.GetOptions{}); err != nil {
			t.Error(err)
		}
	})
}
