package scheduling

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	k8stesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

func init() { watch.DefaultChanSize = 4096 } // the fake API panics when a watcher falls further behind

var podsResource = corev1.SchemeGroupVersion.WithResource("pods")

func withPriority(n int32) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.Priority = &n } }

// startWithGracefulDeletion starts a scheduler on virtual time. A pod that it deletes keeps terminating
// until the test removes it.
func startWithGracefulDeletion(t *testing.T, objects ...runtime.Object) *rig {
	t.Helper()
	r := start(t, objects...)
	r.client.PrependReactor("delete", "pods", func(a k8stesting.Action) (bool, runtime.Object, error) {
		o, err := r.client.Tracker().Get(podsResource, "default", a.(k8stesting.DeleteAction).GetName())
		if err != nil {
			return true, nil, err
		}
		p, now := o.(*corev1.Pod), metav1.Now()
		p.DeletionTimestamp = &now
		return true, nil, r.client.Tracker().Update(podsResource, p, "default")
	})
	go func() {
		for {
			select {
			case <-r.events.Events:
			case <-t.Context().Done():
				return
			}
		}
	}()
	return r
}

// advanceTime lets virtual time pass.
func advanceTime(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// waitForBackoffs waits for every backoff, but not for the retry of all pods after five minutes.
func waitForBackoffs() { advanceTime(25 * time.Second) }

func (r *rig) pods(t *testing.T) []corev1.Pod {
	t.Helper()
	l, err := r.client.CoreV1().Pods("default").List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return l.Items
}

func (r *rig) removePod(t *testing.T, name string) {
	t.Helper()
	if err := r.client.Tracker().Delete(podsResource, "default", name); err != nil {
		t.Fatal(err)
	}
}

// finishTerminating removes each terminating pod for which pick is true, and returns how many were terminating.
func (r *rig) finishTerminating(t *testing.T, pick func() bool) (terminating int) {
	t.Helper()
	for _, p := range r.pods(t) {
		if p.DeletionTimestamp != nil {
			terminating++
			if pick() {
				r.removePod(t, p.Name)
			}
		}
	}
	return terminating
}

func (r *rig) wantPodOnNode(t *testing.T, pod, want string) {
	t.Helper()
	waitForBackoffs()
	if got := r.pod(t, pod).Spec.NodeName; got != want {
		t.Fatalf("pod %s: got node %q, want %q", pod, got, want)
	}
}

// When no pod is terminating any more, no pending pod fits on a node, with or without
// preemption, and none keeps a nomination.
func TestPreemption_LeavesNoPodPendingThatFits(t *testing.T) {
	const nodes, room = 3, 4
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 0))
				var objects []runtime.Object
				for n := range nodes {
					name := fmt.Sprint("n", n)
					objects = append(objects, schedtest.Node(name, fmt.Sprint(room), "8Gi"))
					for i := range room {
						objects = append(objects, schedtest.Pod(fmt.Sprint(name, "-low", i), "1", "", withPriority(1), schedtest.On(name)))
					}
				}
				r := startWithGracefulDeletion(t, objects...)
				for wave, count := range []int{nodes * room, nodes * room / 2, rnd.IntN(3)} {
					for i := range count {
						cpu := 1 + rnd.IntN(1+int(seed%2))
						r.create(t, schedtest.Pod(fmt.Sprint("w", wave, "-", i), fmt.Sprint(cpu), "", withPriority(int32(2+wave))))
					}
					advanceTime(time.Duration(rnd.IntN(2000)) * time.Millisecond)
					r.finishTerminating(t, func() bool { return seed > 1 && rnd.IntN(4) == 0 })
				}
				for waitForBackoffs(); r.finishTerminating(t, func() bool { return true }) > 0; {
					waitForBackoffs()
				}

				pods := r.pods(t)
				for _, p := range pods {
					if p.Spec.NodeName != "" {
						continue
					}
					if p.Status.NominatedNodeName != "" {
						t.Errorf("pod %s: got a nomination on %s, want none", p.Name, p.Status.NominatedNodeName)
					}
					used := map[string]int64{}
					for _, q := range pods {
						if *q.Spec.Priority >= *p.Spec.Priority {
							used[q.Spec.NodeName] += q.Spec.Containers[0].Resources.Requests.Cpu().Value()
						}
					}
					for n := range nodes {
						if free, want := room-used[fmt.Sprint("n", n)], p.Spec.Containers[0].Resources.Requests.Cpu().Value(); free >= want {
							t.Errorf("pod %s wants %d CPUs and is pending, but it can have %d on node n%d", p.Name, want, free, n)
						}
					}
				}
			})
		})
	}
}

func TestNominatedPod_UsesFreeCapacityOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithGracefulDeletion(t, schedtest.Node("a", "1", "8Gi"), schedtest.Node("b", "1", "8Gi"),
			schedtest.Pod("stuck", "1", "", withPriority(1), schedtest.On("a")), schedtest.Pod("equal", "1", "", withPriority(5), schedtest.On("b")))
		r.create(t, schedtest.Pod("p", "1", "", withPriority(5)))
		r.wantPodOnNode(t, "p", "")
		r.removePod(t, "equal")
		r.wantPodOnNode(t, "p", "b")
	})
}

func TestNominatedPod_PreemptsElsewhereWhenItsNodeIsCordoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithGracefulDeletion(t, schedtest.Node("a", "1", "8Gi"), schedtest.Node("b", "1", "8Gi"),
			schedtest.Pod("stuck", "1", "", withPriority(1), schedtest.On("a")), schedtest.Pod("other", "1", "", withPriority(2), schedtest.On("b")))
		r.create(t, schedtest.Pod("p", "1", "", withPriority(5)))
		r.wantPodOnNode(t, "p", "")
		cordoned := schedtest.Node("a", "1", "8Gi", func(n *corev1.Node) { n.Spec.Unschedulable = true })
		if _, err := r.client.CoreV1().Nodes().Update(t.Context(), cordoned, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		waitForBackoffs()
		if got := r.pod(t, "p").Status.NominatedNodeName; got != "b" {
			t.Fatalf("got a nomination on %q, want b", got)
		}
	})
}

func TestPendingPod_PreemptsOncePreemptionMakesItFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithGracefulDeletion(t, schedtest.Node("a", "2", "8Gi"),
			schedtest.Pod("low", "1", "", withPriority(1), schedtest.On("a")), schedtest.Pod("high", "1", "", withPriority(9), schedtest.On("a")))
		r.create(t, schedtest.Pod("p", "2", "", withPriority(5)))
		r.wantPodOnNode(t, "p", "")
		r.removePod(t, "high")
		waitForBackoffs()
		r.finishTerminating(t, func() bool { return true })
		r.wantPodOnNode(t, "p", "a")
	})
}

func TestPreemption_SparesThePodThatStartedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithGracefulDeletion(t, schedtest.Node("a", "2", "8Gi"),
			schedtest.Pod("x-young", "1", "", schedtest.On("a")), schedtest.Pod("y-old", "1", "", schedtest.On("a")))
		for _, name := range []string{"y-old", "x-young"} {
			p, now := r.pod(t, name), metav1.Now()
			p.Status.StartTime = &now
			if _, err := r.client.CoreV1().Pods("default").UpdateStatus(t.Context(), p, metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
			waitForBackoffs()
		}
		r.create(t, schedtest.Pod("p", "1", "", withPriority(5)))
		waitForBackoffs()
		if r.pod(t, "y-old").DeletionTimestamp != nil || r.pod(t, "x-young").DeletionTimestamp == nil {
			t.Fatal("got the older pod preempted, want the younger one")
		}
	})
}

func affinityTermsFor(app string) []corev1.PodAffinityTerm {
	return []corev1.PodAffinityTerm{{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}}}
}

func TestPodAffinity_RequeuedWhenMatchingPodIsScheduled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithGracefulDeletion(t, schedtest.Node("a", "2", "8Gi"))
		r.create(t, schedtest.Pod("web", "", "", func(p *corev1.Pod) {
			p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: affinityTermsFor("db")}}
		}))
		r.wantPodOnNode(t, "web", "")
		r.create(t, schedtest.Pod("db", "", "", schedtest.Labels(map[string]string{"app": "db"})))
		r.wantPodOnNode(t, "web", "a")
	})
}

func TestPodAntiAffinity_RequeuedWhenLabelIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithGracefulDeletion(t, schedtest.Node("a", "2", "8Gi"), schedtest.Pod("db", "", "", schedtest.On("a"), schedtest.Labels(map[string]string{"app": "db"})))
		r.create(t, schedtest.Pod("web", "", "", func(p *corev1.Pod) {
			p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: affinityTermsFor("db")}}
		}))
		r.wantPodOnNode(t, "web", "")
		db := r.pod(t, "db")
		db.Labels = nil
		if _, err := r.client.CoreV1().Pods("default").Update(t.Context(), db, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		r.wantPodOnNode(t, "web", "a")
	})
}

// Pods of one shape wake by the latest reason for which one of them was refused.
func TestEquivalentPods_RequeuedByLatestRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tainted := schedtest.Node("a", "2", "8Gi", func(n *corev1.Node) {
			n.Spec.Taints = []corev1.Taint{{Key: "x", Effect: corev1.TaintEffectNoSchedule}}
		})
		r := startWithGracefulDeletion(t, tainted, schedtest.Pod("big", "2", "", schedtest.On("a")))
		r.create(t, schedtest.Pod("first", "1", ""))
		waitForBackoffs()
		r.create(t, schedtest.Pod("second", "1", ""))
		waitForBackoffs()
		first := r.pod(t, "first")
		first.Generation++ // judged again and so in backoff: the second pod is tried after the next change
		if _, err := r.client.CoreV1().Pods("default").Update(t.Context(), first, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := r.client.CoreV1().Nodes().Update(t.Context(), schedtest.Node("a", "2", "8Gi"), metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		waitForBackoffs()
		r.removePod(t, "big")
		r.wantPodOnNode(t, "first", "a")
		r.wantPodOnNode(t, "second", "a")
	})
}
