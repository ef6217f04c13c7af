//go:build cluster

package e2e

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const refuseNodeWrites = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: refuse-node-writes}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: ["*"], apiVersions: ["*"], resources: ["*/*"], operations: ["*"]}]
  validations: [{expression: "!request.userInfo.username.startsWith('system:node:')"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: refuse-node-writes}
spec: {policyName: refuse-node-writes, validationActions: [Deny]}
`

const (
	overloadDuration  = 3 * time.Minute
	starvedCPUPercent = 1
)

func TestControlPlaneOverload_KeepsTrafficAndFindsADeadHost(t *testing.T) {
	t.Run("RefusedNodeWrites", func(t *testing.T) {
		s := startOverloadedSite(t)
		t.Cleanup(func() {
			kubectl(t, "delete", "--ignore-not-found", "validatingadmissionpolicybinding,validatingadmissionpolicy", "refuse-node-writes")
		})
		manifest(t, s.namespace, refuseNodeWrites)
		s.serveAndLoseAHost(t)
		if expiry := leaseExpiry(t, s.survivors[0]); time.Since(expiry) < time.Minute {
			t.Errorf("a Lease is valid until %v, want the policy to refuse its renewals", expiry)
		}
		s.expectOnlyTheDeadHostMarked(t, 10*time.Second)
	})
	t.Run("StarvedPeers", func(t *testing.T) {
		s := startOverloadedSite(t)
		unthrottle := func() {
			for i := 1; i <= hosts; i++ {
				if i == s.victim && s.killed {
					continue
				}
				if err := cluster.Unthrottle(context.Background(), i); err != nil {
					t.Error(err)
				}
			}
		}
		t.Cleanup(unthrottle)
		for i := 1; i <= hosts; i++ {
			if err := cluster.Throttle(t.Context(), i, starvedCPUPercent); err != nil {
				t.Fatal(err)
			}
		}
		s.serveAndLoseAHost(t)
		unthrottle()
		// Starved peers may have stored nothing, so a wrong decision can also take effect while they recover.
		recovery := startLoad(t, s.survivingRoutes)
		<-time.After(time.Minute)
		s.expectOnlyTheDeadHostMarked(t, time.Minute)
		recovery.finish(t)
	})
}

// overloadedSite is an application with a pod on each host, which is evicted five seconds after its node is tainted.
type overloadedSite struct {
	namespace               string
	routes, survivingRoutes []route
	healthyPods             []corev1.Pod
	survivors               []int
	victim                  int
	killed                  bool
	began                   time.Time
}

func startOverloadedSite(t *testing.T) *overloadedSite {
	whole(t)
	namespace, all, pods := startSite(t)
	s := &overloadedSite{namespace: namespace, routes: all, victim: leader(t), began: time.Now()}
	s.survivors = slices.DeleteFunc([]int{1, 2, 3}, func(i int) bool { return i == s.victim })
	s.survivingRoutes = routes(t, namespace, s.survivors...)
	s.healthyPods = slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.Spec.NodeName == cluster.Host(s.victim) })
	t.Cleanup(func() {
		if s.killed {
			if err := cluster.Start(context.Background(), s.victim); err != nil {
				t.Fatal(err)
			}
		}
		whole(t)
	})
	return s
}

// serveAndLoseAHost sends requests for overloadDuration, and cuts the power of a host halfway through. Requests may
// fail only in the seconds that the other hosts need to notice that.
func (s *overloadedSite) serveAndLoseAHost(t *testing.T) {
	before := startLoad(t, s.routes)
	<-time.After(overloadDuration / 2)
	before.finish(t)
	if err := cluster.Kill(t.Context(), s.victim); err != nil {
		t.Fatal(err)
	}
	s.killed = true
	end := time.After(overloadDuration / 2)
	eventually(t, 20*time.Second, "the Service rules omit the dead host", func() error {
		for _, r := range s.survivingRoutes {
			web := webFrom(r.from)
			web.Timeout = 2 * time.Second
			for range 20 {
				if _, err := get(web, r.url); err != nil {
					return err
				}
			}
		}
		return nil
	})
	after := startLoad(t, s.survivingRoutes)
	<-end
	after.finish(t)
}

func (s *overloadedSite) expectOnlyTheDeadHostMarked(t *testing.T, within time.Duration) {
	c := client(t, cluster.Addr(s.survivors[0]))
	eventually(t, within, "the EndpointSlice omits the dead host", func() error {
		ready, err := endpoints(c, s.namespace, "site")
		if err == nil && slices.Contains(slices.Collect(maps.Values(ready)), cluster.Host(s.victim)) {
			err = fmt.Errorf("the ready endpoints are %v", ready)
		}
		return err
	})
	for _, old := range s.healthyPods {
		pod, err := c.CoreV1().Pods(s.namespace).Get(t.Context(), old.Name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if pod.DeletionTimestamp != nil || slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.LastTransitionTime.After(s.began) }) {
			t.Errorf("pod %s: got the deletion time %v and the conditions %v, want no change since %v", pod.Name, pod.DeletionTimestamp, pod.Status.Conditions, s.began)
		}
		_, node, err := nodeReady(c, pod.Spec.NodeName)
		if err != nil {
			t.Fatal(err)
		}
		if ready := kubenode.ReadyCondition(node); ready.LastTransitionTime.After(s.began) {
			t.Errorf("node %s: got %v, want no change since %v", node.Name, ready, s.began)
		}
	}
}
