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

// asking is a pod that requests so many bytes of memory.
func asking(name string, priority int32, memory int64) *v1.Pod {
	c := v1.Container{Name: "c"}
	if memory > 0 {
		c.Resources.Requests = v1.ResourceList{v1.ResourceMemory: *resource.NewQuantity(memory, resource.BinarySI)}
	}
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}, Spec: v1.PodSpec{Priority: &priority, Containers: []v1.Container{c}}}
}

func TestWhoGoesFirst(t *testing.T) {
	static := asking("static", 0, 0)
	static.Annotations = map[string]string{"kubernetes.io/config.source": "file"}
	all := []Use{
		{asking("within-high", 10, 900), 800}, {asking("within-far", 0, 900), 100}, {asking("within-near", 0, 900), 900},
		{asking("above-high", 10, 0), 5000}, {asking("above-little", 0, 900), 1000}, {asking("above-much", 0, 0), 500},
		{asking("system", critical, 0), 9000}, {static, 9000}, {asking("tiny", -5, 0), 9},
	}
	for name, want := range map[v1.ResourceName]string{
		v1.ResourceMemory: "above-much above-little above-high within-near within-far within-high",
		"pids":            "above-little within-near above-much within-far above-high within-high", // nobody requests them
	} {
		var got []string
		for uses := slices.Clone(all); ; {
			u, ok := First(uses, name, 1000)
			if !ok {
				break
			}
			got = append(got, u.Pod.Name)
			uses = slices.DeleteFunc(uses, func(o Use) bool { return o == u })
		}
		if g := strings.Join(got, " "); g != want {
			t.Errorf("%s: %s, want %s", name, g, want)
		}
	}
}

func TestWhoIsTakenUnderPressure(t *testing.T) {
	tolerant := asking("tolerant", 0, 0)
	tolerant.Spec.Tolerations = []v1.Toleration{{Operator: v1.TolerationOpExists}}
	all := []*v1.Pod{asking("besteffort", 0, 0), asking("burstable", 0, 1), tolerant, asking("system", critical, 0)}
	for want, pressures := range map[string][]v1.NodeConditionType{
		"besteffort burstable tolerant system": nil,
		"burstable tolerant system":            {v1.NodeMemoryPressure},
		"system":                               {v1.NodeMemoryPressure, v1.NodeDiskPressure},
	} {
		var got []string
		for _, p := range all {
			if Unwelcome(p, pressures) == "" {
				got = append(got, p.Name)
			}
		}
		if g := strings.Join(got, " "); g != want {
			t.Errorf("under %v: %s, want %s", pressures, g, want)
		}
	}
}

func TestWhoMakesRoomForACriticalPod(t *testing.T) {
	running := []*v1.Pod{asking("low", 0, 30), asking("idle", -1, 0), asking("high", 5, 30), asking("system", critical, 30)}
	for _, c := range []struct {
		pod  *v1.Pod
		want string
	}{{asking("p", critical, 40), "low"}, {asking("p", critical, 70), "high low"}, {asking("p", critical, 71), ""}, {asking("p", 100, 40), ""}} {
		var got []string
		for _, p := range Yielding(c.pod, running, func(others []*v1.Pod) bool {
			sum := Asked(c.pod, v1.ResourceMemory)
			for _, o := range others {
				sum += Asked(o, v1.ResourceMemory)
			}
			return sum <= 100
		}) {
			got = append(got, p.Name)
		}
		if g := strings.Join(got, " "); g != c.want {
			t.Errorf("for %d of priority %d: %q, want %q", Asked(c.pod, v1.ResourceMemory), *c.pod.Spec.Priority, g, c.want)
		}
	}
}
