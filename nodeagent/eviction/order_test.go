package eviction

import (
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// podRequesting returns a pod with the given memory request in bytes.
func podRequesting(name string, priority int32, memory int64) *v1.Pod {
	c := v1.Container{Name: "c"}
	if memory > 0 {
		c.Resources.Requests = v1.ResourceList{v1.ResourceMemory: *resource.NewQuantity(memory, resource.BinarySI)}
	}
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}, Spec: v1.PodSpec{Priority: &priority, Containers: []v1.Container{c}}}
}

func TestSelectVictim_Order(t *testing.T) {
	static := podRequesting("static", 0, 0)
	static.Annotations = map[string]string{"kubernetes.io/config.source": "file"}
	all := []Use{
		{podRequesting("within-high", 10, 900), 800}, {podRequesting("within-far", 0, 900), 100}, {podRequesting("within-near", 0, 900), 900},
		{podRequesting("above-high", 10, 0), 5000}, {podRequesting("above-little", 0, 900), 1000}, {podRequesting("above-much", 0, 0), 500},
		{podRequesting("system", criticalPriority, 0), 9000}, {static, 9000}, {podRequesting("tiny", -5, 0), 9},
	}
	for name, want := range map[v1.ResourceName]string{
		v1.ResourceMemory: "above-much above-little above-high within-near within-far within-high",
		"pids":            "above-little within-near above-much within-far above-high within-high", // Pods have no PID requests.
	} {
		var got []string
		for uses := slices.Clone(all); ; {
			u, ok := SelectVictim(uses, name, 1000)
			if !ok {
				break
			}
			got = append(got, u.Pod.Name)
			uses = slices.DeleteFunc(uses, func(o Use) bool { return o == u })
		}
		if g := strings.Join(got, " "); g != want {
			t.Errorf("%s: got %s, want %s", name, g, want)
		}
	}
}

func TestRejectReason_ByPressureAndQoS(t *testing.T) {
	tolerant := podRequesting("tolerant", 0, 0)
	tolerant.Spec.Tolerations = []v1.Toleration{{Operator: v1.TolerationOpExists}}
	all := []*v1.Pod{podRequesting("besteffort", 0, 0), podRequesting("burstable", 0, 1), tolerant, podRequesting("system", criticalPriority, 0)}
	for want, pressures := range map[string][]v1.NodeConditionType{
		"besteffort burstable tolerant system": nil,
		"burstable tolerant system":            {v1.NodeMemoryPressure},
		"system":                               {v1.NodeMemoryPressure, v1.NodeDiskPressure},
	} {
		var got []string
		for _, p := range all {
			if RejectReason(p, pressures) == "" {
				got = append(got, p.Name)
			}
		}
		if g := strings.Join(got, " "); g != want {
			t.Errorf("under %v: got %s, want %s", pressures, g, want)
		}
	}
}

func TestPreemptionVictims_LeastImportantOnly(t *testing.T) {
	running := []*v1.Pod{podRequesting("low", 0, 30), podRequesting("idle", -1, 0), podRequesting("high", 5, 30), podRequesting("system", criticalPriority, 30)}
	for _, c := range []struct {
		pod  *v1.Pod
		want string
	}{{podRequesting("p", criticalPriority, 40), "low"}, {podRequesting("p", criticalPriority, 70), "high low"}, {podRequesting("p", criticalPriority, 71), ""}, {podRequesting("p", 100, 40), ""}} {
		var got []string
		for _, p := range PreemptionVictims(c.pod, running, func(others []*v1.Pod) bool {
			sum := Requested(c.pod, v1.ResourceMemory)
			for _, o := range others {
				sum += Requested(o, v1.ResourceMemory)
			}
			return sum <= 100
		}) {
			got = append(got, p.Name)
		}
		if g := strings.Join(got, " "); g != c.want {
			t.Errorf("request %d at priority %d: got %q, want %q", Requested(c.pod, v1.ResourceMemory), *c.pod.Spec.Priority, g, c.want)
		}
	}
}
