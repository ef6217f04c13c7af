package peer

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes/fake"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func drawPod(t *rapid.T) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: objectMeta(rapid.SampledFrom([]string{"blue", "red"}).Draw(t, "namespace"), fmt.Sprint("pod-", rapid.IntRange(0, 3).Draw(t, "name")))}
	pod.Spec.NodeName = rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "node")
	pod.Status.Phase = rapid.SampledFrom([]corev1.PodPhase{corev1.PodPending, corev1.PodRunning, corev1.PodFailed}).Draw(t, "phase")
	if rapid.Bool().Draw(t, "owned") {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", Controller: new(true)}}
	}
	return pod
}

// Whenever the tracker starts, its summary equals that of a pass over the current pods.
func TestProperty_PodSummaryFollowsEveryChange(t *testing.T) {
	property.Check(t, 50, func(t *rapid.T) {
		pods := rapid.SliceOfN(rapid.Custom(drawPod), 1, 30).Draw(t, "pods")
		deletes := rapid.SliceOfN(rapid.Bool(), len(pods), len(pods)).Draw(t, "deletes")
		start := rapid.IntRange(0, len(pods)-1).Draw(t, "start")
		rapid.SyncTest(t, func(t *rapid.T) {
			client, resource := fake.NewClientset(), corev1.SchemeGroupVersion.WithResource("pods")
			informer, tracker := coreinformers.NewPodInformer(client, "", 0, nil), newPodTracker()
			go informer.RunWithContext(t.Context())
			synctest.Wait()
			current := map[string]*corev1.Pod{}
			for i, pod := range pods {
				switch key := pod.Namespace + "/" + pod.Name; {
				case current[key] == nil:
					current[key] = pod
					check(t, client.Tracker().Add(pod))
				case deletes[i]:
					check(t, client.Tracker().Delete(resource, pod.Namespace, pod.Name))
					delete(current, key)
				default:
					current[key] = pod
					check(t, client.Tracker().Update(resource, pod, pod.Namespace))
				}
				synctest.Wait()
				if i >= start {
					check(t, tracker.follow(t.Context(), informer))
					checkPodSummary(t, tracker.summary(), current)
				}
			}
		})
	})
}

func checkPodSummary(t *rapid.T, got podSummary, pods map[string]*corev1.Pod) {
	counts := map[string]int{}
	var want, standalone []consoleapi.Workload
	for _, key := range slices.Sorted(maps.Keys(pods)) {
		if pods[key].Status.Phase != corev1.PodFailed {
			counts[pods[key].Spec.NodeName]++
		}
		if len(pods[key].OwnerReferences) == 0 {
			want = append(want, podAsWorkload(podtable.FromPod(pods[key])).Workload)
		}
	}
	for _, w := range got.standalone {
		standalone = append(standalone, w.Workload)
	}
	if !maps.Equal(got.countByNode, counts) || !slices.Equal(standalone, want) {
		t.Fatalf("got %v and %v, want %v and %v", got.countByNode, standalone, counts, want)
	}
}
