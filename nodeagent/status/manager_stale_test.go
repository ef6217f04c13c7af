package status

import (
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// However far the node's copy of a pod lags behind its own writes, the API gets the last status once the copy is current.
func TestManager_ConvergesAfterWritesFromStalePods(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		versions := []*v1.Pod{{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "p", UID: "u", ResourceVersion: "1"}}}
		client := &fake.Clientset{}
		client.AddReactor("patch", "pods", func(action clienttesting.Action) (bool, runtime.Object, error) {
			pod, err := patchedPod(versions[len(versions)-1], action.(clienttesting.PatchAction).GetPatch())
			pod.ResourceVersion = strconv.Itoa(len(versions) + 1)
			versions = append(versions, pod)
			return true, pod.DeepCopy(), err
		})
		m := NewManager(client, slog.New(slog.DiscardHandler), nil)
		var want v1.PodStatus
		send := func(from *v1.Pod) {
			m.Set(from, want)
			if err := m.Flush(t.Context(), from.UID); err != nil {
				t.Fatal(err)
			}
		}
		seen := 0
		for step := range 2 + random.IntN(4) {
			want = v1.PodStatus{ObservedGeneration: int64(step + 1)}
			if random.IntN(2) == 0 {
				want.Conditions = []v1.PodCondition{{Type: v1.PodResizeInProgress, Status: v1.ConditionTrue}}
			}
			seen += random.IntN(len(versions) - seen)
			send(versions[seen])
		}
		for range 2 {
			send(versions[len(versions)-1])
		}
		m.queue.ShutDown()
		if got := versions[len(versions)-1].Status; !Equal(got, want) {
			t.Fatalf("seed %d: the API has %+v, want %+v", seed, got, want)
		}
	}
}

func patchedPod(pod *v1.Pod, patch []byte) (*v1.Pod, error) {
	patched := &v1.Pod{}
	data, err := json.Marshal(pod)
	if err == nil {
		data, err = strategicpatch.StrategicMergePatch(data, patch, v1.Pod{})
	}
	if err == nil {
		err = json.Unmarshal(data, patched)
	}
	return patched, err
}
