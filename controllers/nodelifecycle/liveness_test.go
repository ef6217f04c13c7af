package nodelifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

const testGrace = 40 * time.Second

// hostState says what the control plane can observe of a host.
type hostState int

const (
	dead      hostState = iota
	listening           // Its kubelet port is open.
	heard               // Its heartbeats also arrive.
	renewing            // Its Lease is also written.
)

// testCluster runs the controller in a synctest bubble. The nodes are named "0", "1" and so on.
type testCluster struct {
	*runtimetest.Cluster
	t *testing.T

	mu       sync.Mutex
	hosts    map[string]hostState
	arrivals map[string]time.Time
	impaired bool
}

func newTestCluster(t *testing.T, podsPerNode int, hosts ...hostState) *testCluster {
	c := &testCluster{t: t, hosts: map[string]hostState{}, arrivals: map[string]time.Time{}}
	var objects []apiruntime.Object
	for i, state := range hosts {
		n := node(corev1.ConditionTrue)
		n.Name = fmt.Sprint(i)
		c.hosts[n.Name] = state
		objects = append(objects, n, renewedLease(n.Name))
		for j := range podsPerNode {
			objects = append(objects, readyPod(n.Name, j))
		}
	}
	c.Cluster = runtimetest.New(t, objects...)
	return c
}

func renewedLease(node string) *coordinationv1.Lease {
	return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: node, Namespace: corev1.NamespaceNodeLease}, Spec: coordinationv1.LeaseSpec{RenewTime: new(metav1.NowMicro())}}
}

func readyPod(node string, i int) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(node, "-", i), Namespace: "default"}, Spec: corev1.PodSpec{NodeName: node},
		Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}}}}
}

func (c *testCluster) start() *testCluster {
	liveness := &Liveness{
		LastHeartbeat: func(node string) time.Time {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.arrivals[node]
		},
		Refresh: func(context.Context) (impairedAt time.Time) {
			if c.impaired {
				impairedAt = time.Now()
			}
			return impairedAt
		},
		MayBeRunning: func(_ context.Context, n *corev1.Node) bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.hosts[n.Name] >= listening
		},
	}
	c.Run(c.t, map[string]runtime.Builder{"nodelifecycle": func(q runtime.Queue) (runtime.Controller, error) {
		return NewWithLiveness(c.Deps(), q, testGrace, liveness)
	}})
	return c
}

func (c *testCluster) set(node string, state hostState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hosts[node] = state
}

// advance lets time pass, while the hosts send heartbeats.
func (c *testCluster) advance(d time.Duration) {
	const interval = 15 * time.Second
	for ; d > 0; d -= interval {
		c.mu.Lock()
		for name, state := range c.hosts {
			if state >= heard {
				c.arrivals[name] = time.Now()
			}
			if state == renewing {
				if _, err := c.CoordinationV1().Leases(corev1.NamespaceNodeLease).Update(c.t.Context(), renewedLease(name), metav1.UpdateOptions{}); err != nil {
					c.t.Error(err)
				}
			}
		}
		c.mu.Unlock()
		<-time.After(min(d, interval))
		synctest.Wait()
	}
}

func (c *testCluster) reportPodReady(node string) {
	if _, err := c.CoreV1().Pods("default").UpdateStatus(c.t.Context(), readyPod(node, 0), metav1.UpdateOptions{}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) setReadyCondition(name string, status corev1.ConditionStatus, reason string) {
	n := node(status)
	n.Name, n.Status.Conditions[0].Reason, n.Status.Conditions[0].LastTransitionTime = name, reason, metav1.Now()
	if _, err := c.CoreV1().Nodes().UpdateStatus(c.t.Context(), n, metav1.UpdateOptions{}); err != nil {
		c.t.Fatal(err)
	}
}

// outcome counts the nodes that are Unknown, those that have a NoExecute taint, and all writes that marked a pod.
type outcome struct{ unknown, evicting, marks int }

func (c *testCluster) outcome() (got outcome) {
	nodes, err := c.CoreV1().Nodes().List(c.t.Context(), metav1.ListOptions{})
	if err != nil {
		c.t.Fatal(err)
	}
	for _, n := range nodes.Items {
		if readiness(&n) == corev1.ConditionUnknown {
			got.unknown++
		}
		if slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute }) {
			got.evicting++
		}
	}
	for _, a := range c.Actions() {
		if a.Matches("patch", "pods") {
			got.marks++
		}
	}
	return got
}

func (c *testCluster) expectAfter(d time.Duration, want outcome) {
	c.t.Helper()
	c.advance(d)
	if got := c.outcome(); got != want {
		c.t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestController_MarksOnlyLostNodes(t *testing.T) {
	for name, tc := range map[string]struct {
		hosts    []hostState
		impaired bool
		want     outcome
	}{
		"refused Leases":                 {[]hostState{heard, heard, heard}, false, outcome{}},
		"refused Leases and a dead host": {[]hostState{heard, heard, dead}, false, outcome{1, 1, 1}},
		"starved peer":                   {[]hostState{renewing, renewing, listening}, true, outcome{}},
		"starved peer and a dead host":   {[]hostState{renewing, listening, dead}, true, outcome{1, 1, 1}},
		"no heartbeat and a dead host":   {[]hostState{listening, listening, dead}, true, outcome{1, 1, 1}},
		"most nodes cannot connect":      {[]hostState{renewing, listening, listening}, false, outcome{}},
		"most hosts are dead":            {[]hostState{renewing, dead, dead}, false, outcome{2, 2, 2}},
		"hung node agent":                {[]hostState{renewing, renewing, listening}, false, outcome{1, 1, 1}},
		"the only host is dead":          {[]hostState{dead}, false, outcome{1, 0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1, tc.hosts...)
				c.impaired = tc.impaired
				c.start().expectAfter(testGrace-2*time.Second, outcome{})
				c.expectAfter(15*time.Second, tc.want)
				c.expectAfter(10*time.Minute, tc.want)
			})
		})
	}
}

func TestController_IsolatedControlPlaneMarksNoPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, dead, dead, dead).start()
		c.expectAfter(5*time.Minute, outcome{unknown: 3})
		c.set("0", heard)
		c.set("1", listening)
		c.expectAfter(30*time.Second, outcome{unknown: 3, marks: 1})
	})
}

func TestController_ReturnedNodeKeepsItsPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, dead, renewing).start()
		c.expectAfter(time.Minute, outcome{1, 1, 1})
		c.set("0", heard)
		for range 10 {
			c.reportPodReady("0")
			c.advance(time.Second)
		}
		c.expectAfter(5*time.Minute, outcome{unknown: 1, marks: 1})
		c.set("0", dead) // Its last write has left the pod ready.
		c.expectAfter(time.Minute, outcome{1, 1, 2})
	})
}

func TestMarkPods_FencedNodeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, renewing, renewing).start()
		c.advance(time.Second)
		c.setReadyCondition("0", corev1.ConditionUnknown, "Fenced")
		c.expectAfter(time.Second, outcome{1, 1, 1})
	})
}

func TestMarkPods_NewLeaderKeepsTheNodesLaterReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, renewing, renewing)
		c.setReadyCondition("0", corev1.ConditionFalse, "KubeletNotReady")
		c.advance(time.Second)
		c.reportPodReady("0")
		c.start().expectAfter(time.Minute, outcome{evicting: 1, marks: 1})
	})
}

func TestMarkPods_BoundedRateDespiteRefusedTaints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 200, dead, dead, renewing)
		c.PrependReactor("patch", "*", func(a clienttesting.Action) (bool, apiruntime.Object, error) {
			if a.Matches("patch", "nodes") {
				return true, nil, errors.New("denied by a webhook")
			}
			return true, nil, nil // The pods stay ready, as if their node restored them.
		})
		c.start().advance(testGrace + time.Second)
		if got := c.outcome().marks; got == 0 || got > markBurst+2*marksPerSecond {
			t.Errorf("got %d marks in the first second, want about %d", got, markBurst)
		}
		c.expectAfter(20*time.Second, outcome{unknown: 2, marks: 400})
	})
}
