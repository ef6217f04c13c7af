package cluster

import (
	"math/rand/v2"
	"strconv"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
)

func TestCounter_EqualsARecount(t *testing.T) {
	for seed := range uint64(30) {
		c, random := New(), rand.New(rand.NewPCG(seed, 1))
		pick := func(n int) string { return strconv.Itoa(random.IntN(n)) }
		pods := map[types.UID]*corev1.Pod{}
		var counters []*Counter
		for step := range 300 {
			uid, key, namespace := types.UID(pick(20)), pick(5), pick(2)
			switch random.IntN(10) {
			case 0:
				c.SetNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: pick(4), Labels: labels.Set{"zone": pick(2)}}})
			case 1:
				c.SetNamespace(namespace, labels.Set{"team": pick(2)})
			case 2:
				c.RemovePod(uid)
				delete(pods, uid)
			case 3:
				if pods[uid] != nil {
					c.SetPodStatus(pods[uid].DeepCopy())
				}
			case 4:
				if random.IntN(2) == 0 {
					namespace = ""
				}
				counters = append(counters, c.Counter(CounterSpec{ID: namespace + "/" + key, Key: "zone", Namespace: namespace, LabelKeys: []string{key}, Weigh: func(k *Kind) int64 {
					if k.Labels[key] == "0" && (k.Namespace == namespace || namespace == "" && c.NamespaceLabels(k.Namespace)["team"] == "0") {
						return 1
					}
					return 0
				}}))
				if len(counters) > 4 {
					c.Release(counters[0])
					counters = counters[1:]
				}
			default:
				pods[uid] = &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid, Namespace: namespace, Labels: labels.Set{key: pick(2), pick(5): "0"}}, Spec: corev1.PodSpec{NodeName: pick(4)}}
				c.SetPod(NewPod(pods[uid]))
			}
			c.Refresh(counters)
			for _, x := range counters {
				want := map[string]int64{}
				for _, pod := range pods {
					if node := c.Get(pod.Spec.NodeName); node != nil {
						want[node.Labels["zone"]] += x.spec.Weigh(&Kind{Namespace: pod.Namespace, Labels: pod.Labels})
					}
				}
				for _, node := range c.Nodes() {
					if got, _ := x.In(node); got != want[node.Labels["zone"]] {
						t.Fatalf("seed %d, step %d, counter %s: got %d, want %d", seed, step, x.spec.ID, got, want[node.Labels["zone"]])
					}
				}
			}
		}
	}
}
