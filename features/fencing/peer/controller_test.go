package peer

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

func TestLeader_FencesAtExpiryAndUnfencesAfterCleanup(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		must(t, c.kube.Tracker().Add(&corev1.PersistentVolume{
			ObjectMeta: metav1.ObjectMeta{Name: "pv"}, Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeBound},
			Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "data"}},
		}))
		must(t, c.kube.Tracker().Add(testPod("exempt", "n1", "ReplicaSet")))
		must(t, c.kube.Tracker().Add(testPod("other", "n2", "ReplicaSet")))
		c.change(func(h *testHost) { h.exempt, h.nextSync = []string{"exempt"}, 0 }, "n1")
		c.advance(time.Second)
		c.change(disconnect, "n1")
		expiry := time.Now().Add(expiredAfter)
		c.advance(expiredAfter)
		c.wantPods("exempt", "other")
		if got := c.status("n1").FencedAt; !got.Equal(expiry) {
			t.Errorf("got the node fenced at %v, want %v", got, expiry)
		}
		node := c.node("n1")
		if !slices.Equal(fencednode.ReleasedVolumes(node), []string{"pv"}) || kubenode.ReadyCondition(node).Status != corev1.ConditionUnknown {
			t.Errorf("got %v, want the taint, a released volume and an unknown status", node)
		}
		if got := c.peers[1].Explain(node); !strings.HasPrefix(got, "The node is fenced: at ") {
			t.Errorf("got the explanation %q, want one that says when the node was fenced", got)
		}

		c.advance(5 * time.Second)
		must(t, c.kube.Tracker().Add(testPod("late", "n1", "ReplicaSet")))
		c.advance(time.Second)
		c.wantPods("exempt", "other")

		c.change(reconnect, "n1")
		c.advance(4 * time.Second)
		c.wantState(fencingapi.FencingArmed, "n1", "n2", "n3")
		if node := c.node("n1"); len(node.Spec.Taints) > 0 || len(node.Annotations) != 1 {
			t.Errorf("got %v, want no taint and no released volumes", node)
		}
	})
}

func TestLeader_KeepsLeasesOfLiveNodes(t *testing.T) {
	cutFromPeers := func(h *testHost) { h.cutFromPeers = true }
	for name, fault := range map[string]func(*testCluster){
		"eight seconds without a renewal": func(c *testCluster) {
			c.change(disconnect, "n1")
			c.advance(7 * time.Second)
		},
		"one node reaches no peer": func(c *testCluster) {
			c.change(cutFromPeers, "n1")
			c.advance(2 * time.Minute)
		},
		"no node reaches a peer": func(c *testCluster) {
			c.change(cutFromPeers, "n1", "n2", "n3")
			c.advance(5 * time.Minute)
		},
		"one node reconnects late after a network outage": func(c *testCluster) {
			c.change(disconnect, "n1", "n2", "n3")
			c.advance(30 * time.Second)
			c.change(reconnect, "n2", "n3")
			c.advance(6 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				lease := c.status("n1").Lease
				fault(c)
				c.change(func(h *testHost) { h.down, h.cutFromPeers = false, false }, "n1", "n2", "n3")
				c.advance(20 * time.Second)
				c.wantPods("db")
				c.wantState(fencingapi.FencingArmed, "n1", "n2", "n3")
				if got := c.status("n1").Lease; got != lease {
					t.Errorf("got the lease %s, want %s", got, lease)
				}
			})
		})
	}
}

func TestLeader_ElectionDoesNotRestartTheWait(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.change(disconnect, "n1")
		c.stopLeader()
		c.advance(5 * time.Second)
		c.lead(1)
		c.advance(expiredAfter - 5*time.Second)
		c.wantPods()
	})
}

func TestLeader_NoNewLeaseUntilNextLeaderHasDeletedPods(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		var allowed atomic.Bool
		c.kube.PrependReactor("delete", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return !allowed.Load(), nil, errors.New("connection lost")
		})
		c.change(disconnect, "n1")
		c.advance(expiredAfter)
		c.change(reconnect, "n1")
		c.advance(10 * time.Second)
		c.wantState(fencingapi.FencingFenced, "n1")
		c.stopLeader()
		allowed.Store(true)
		c.lead(1)
		c.advance(4 * time.Second)
		c.wantPods()
		c.wantState(fencingapi.FencingArmed, "n1")
	})
}

func TestLeader_LimitHoldsWithTwoLeaders(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		c.configure(true, "1")
		c.lead(1)
		c.change(disconnect, "n1", "n2")
		c.advance(expiredAfter + time.Second)
		got := []fencingapi.FencingState{c.status("n1").State, c.status("n2").State}
		if slices.Sort(got); !slices.Equal(got, []fencingapi.FencingState{fencingapi.FencingBlocked, fencingapi.FencingFenced}) || len(c.peers[0].Warnings()) != 2 {
			t.Fatalf("got %v and the warnings %q, want one blocked and one fenced node", got, c.peers[0].Warnings())
		}
		c.configure(true, "2")
		c.advance(time.Second)
		c.wantState(fencingapi.FencingFenced, "n1", "n2")
	})
}

func TestLeader_HostsFailInTurn(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		c.configure(true, "100%")
		for _, name := range []string{"n3", "n2", "n1"} {
			if !c.peers[1].Fenceable()(name) {
				t.Errorf("got %+v, want a node that can be fenced", c.status(name))
			}
			c.change(disconnect, name)
			c.advance(expiredAfter)
			c.wantState(fencingapi.FencingFenced, name)
		}
		c.wantState(fencingapi.FencingUnarmed, "n4")
	})
}

func TestLeader_HostsOffOnPurposeDoNotCount(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		c.configure(true, "1")
		wasWitness := c.peers[0].IsWitness("n5")
		c.addTaint("n5", autoscaling.DrainingTaint, corev1.TaintEffectNoSchedule)
		c.advance(fencing.SyncInterval + time.Second)
		if isWitness := c.peers[0].IsWitness("n5"); !wasWitness || isWitness {
			t.Errorf("got IsWitness %t before the drain and %t after it, want true and false", wasWitness, isWitness)
		}
		c.addTaint("n5", autoscaling.SuspendedTaint, corev1.TaintEffectNoSchedule)
		c.addTaint("n4", machine.PoweredOffTaint, corev1.TaintEffectNoSchedule)
		c.change(disconnect, "n4", "n5")
		c.advance(time.Minute)
		c.change(disconnect, "n1")
		c.advance(expiredAfter)
		c.wantState(fencingapi.FencingSuspended, "n5")
		c.wantState(fencingapi.FencingFenced, "n4", "n1")
	})
}

func TestLeader_WithoutWitnessesNeedsBMC(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.change(disconnect, "n1", "n2", "n3")
		c.advance(time.Minute)
		c.wantState(fencingapi.FencingUnproven, "n1")
		c.wantPods("db")
		c.change(func(h *testHost) { h.bmcOff = true }, "n1")
		c.advance(30 * time.Second)
		c.wantPods()
		if got := c.status("n1").Proof; got != proofBMC {
			t.Errorf("got the proof %q, want %q", got, proofBMC)
		}
	})
}

func TestLeader_KeepsOperatorTaint(t *testing.T) {
	for _, effect := range []corev1.TaintEffect{corev1.TaintEffectNoSchedule, corev1.TaintEffectNoExecute} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			c.addTaint("n1", corev1.TaintNodeOutOfService, effect)
			c.change(disconnect, "n1")
			c.advance(expiredAfter)
			c.wantPods()
			c.change(reconnect, "n1")
			c.advance(4 * time.Second)
			if node := c.node("n1"); len(node.Spec.Taints) != 1 || !fencednode.OutOfServiceByOperator(node) {
				t.Errorf("got the taints %v, want only the operator's", node.Spec.Taints)
			}
		})
	}
}

func TestRecord_VoidAfterRestoreOrNewNode(t *testing.T) {
	for _, invalidate := range []func(*testCluster){
		func(c *testCluster) { c.clusterID.Add(1) },
		func(c *testCluster) {
			node := c.node("n1")
			node.UID = "another"
			must(c.t, c.kube.Tracker().Update(corev1.SchemeGroupVersion.WithResource("nodes"), node, ""))
		},
	} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			c.change(disconnect, "n1")
			c.advance(expiredAfter)
			c.stopLeader()
			invalidate(c)
			must(t, c.kube.Tracker().Add(testPod("restored", "n1", "StatefulSet")))
			c.advance(time.Second)
			c.lead(1)
			c.advance(time.Minute)
			c.wantPods("restored")
			c.wantState(fencingapi.FencingUnarmed, "n1")
			c.wantState(fencingapi.FencingArmed, "n2", "n3")
			if fencednode.Tainted(c.node("n1")) {
				t.Error("the taint outlived its proof")
			}
		})
	}
}

func TestDisable_FencedNodeMustStillCleanUp(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.change(disconnect, "n1")
		c.advance(expiredAfter)
		c.configure(false, "")
		c.advance(time.Minute)
		c.wantState(fencingapi.FencingOff, "n2", "n3")
		if c.node("n1").Annotations[fencing.Annotation] == "" {
			t.Errorf("got %v, want fencing to be in use on n1", c.node("n1").Annotations)
		}
		c.change(reconnect, "n1")
		c.advance(4 * time.Second)
		c.change(disconnect, "n1", "n2", "n3") // Agents are silent once they have released their leases.
		c.advance(time.Minute)
		if node, left := c.node("n1"), c.peers[0].leases.names(); len(node.Spec.Taints)+len(node.Annotations)+len(left) > 0 {
			t.Errorf("got %v and the records %q, want no trace of fencing", node, left)
		}
	})
}

func TestEnable_DoesNotTrustLeaseFromBeforeDisable(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.change(disconnect, "n1")
		c.configure(false, "")
		c.advance(time.Minute)
		c.wantState(fencingapi.FencingReleasing, "n1")
		c.configure(true, "")
		c.advance(time.Minute)
		c.wantState(fencingapi.FencingUnarmed, "n1")
		c.wantPods("db")
	})
}

func TestStatus_NewNodeIsWarnedAboutOnlyAfterArmingTime(t *testing.T) {
	withCluster(t, 2, func(t *testing.T, c *testCluster) {
		must(t, c.kube.Tracker().Add(testNode("new")))
		c.advance(time.Second)
		c.wantState(fencingapi.FencingUnarmed, "new")
		early := c.peers[0].Warnings()
		c.advance(armingTime)
		if late := c.peers[0].Warnings(); len(early) != 0 || len(late) != 1 {
			t.Errorf("got the warnings %q and later %q, want none and then one", early, late)
		}
	})
}

func TestLeader_RejectedDeletionDoesNotKeepNodeFenced(t *testing.T) {
	for _, nodeReturns := range []bool{true, false} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			var allowed atomic.Bool
			c.kube.PrependReactor("delete", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
				return !allowed.Load(), nil, apierrors.NewForbidden(corev1.Resource("pods"), "db", errors.New("the pod is protected"))
			})
			c.change(disconnect, "n1")
			c.advance(time.Minute)
			if pod, err := c.kube.CoreV1().Pods("shop").Get(t.Context(), "db", metav1.GetOptions{}); err != nil || !finished(pod) {
				t.Fatalf("got %v and %v, want a failed pod", pod, err)
			}
			if nodeReturns {
				c.change(reconnect, "n1")
				c.advance(10 * time.Second)
				c.wantState(fencingapi.FencingArmed, "n1")
				return
			}
			allowed.Store(true)
			c.advance(maxDeletionPause)
			c.wantPods()
		})
	}
}
