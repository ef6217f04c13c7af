package podgc

import (
	"errors"
	"slices"
	"strconv"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
)

func TestCandidates_SamePlanAsAllPods(t *testing.T) {
	informer := cache.NewSharedIndexInformer(nil, nil, 0, cache.Indexers{})
	ending, endingErr := IndexPods(informer)
	byNode, err := cacheindex.PodsByNode(informer)
	var all []*corev1.Pod
	for _, node := range []string{"", "up", "off", "missing", "gone"} {
		for _, phase := range []corev1.PodPhase{corev1.PodPending, corev1.PodRunning, corev1.PodFailed, corev1.PodSucceeded} {
			for _, deleted := range []*metav1.Time{nil, {}} {
				name := strconv.Itoa(len(all))
				pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), DeletionTimestamp: deleted}}
				pod.Spec.NodeName, pod.Status.Phase = node, phase
				all, err = append(all, pod), errors.Join(err, informer.GetStore().Add(pod))
			}
		}
	}
	if err := errors.Join(err, endingErr); err != nil {
		t.Fatal(err)
	}
	nodes := map[string]*corev1.Node{"up": {}, "off": {Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}}}}}
	victims := func(pods []*corev1.Pod) (names []string) {
		for _, v := range plan(pods, nodes, func(node string) bool { return node == "gone" }, 2) {
			names = append(names, v.pod.Name)
		}
		slices.Sort(names)
		return names
	}
	c := &controller{endingPods: ending, podsByNode: byNode}
	if got, want := victims(c.candidates(nodes)), victims(all); len(got) == 0 || !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
