package cloudnode

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
)

var (
	testNow = time.Date(2030, 1, 2, 0, 0, 0, 0, time.UTC)
	dayAgo  = metav1.NewTime(testNow.Add(-24 * time.Hour))
)

func newNode(name string, ready corev1.ConditionStatus) *corev1.Node {
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}},
		Status: corev1.NodeStatus{
			NodeInfo:   corev1.NodeSystemInfo{SystemUUID: name},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready, LastTransitionTime: dayAgo}},
		},
	}
}

func newMachine(name string) *machine.Machine {
	return &machine.Machine{
		ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: dayAgo},
		Spec:       machine.Spec{Zone: "room-a", Rack: "r1", RemoveNodeAfter: &metav1.Duration{Duration: time.Hour}},
	}
}

func TestInitializedNode_LeavesOtherProvidersAlone(t *testing.T) {
	for _, spec := range []corev1.NodeSpec{{ProviderID: "other://a"}, {Taints: []corev1.Taint{{Key: externalProviderTaint}}}} {
		node := newNode("a", corev1.ConditionTrue)
		node.Spec, node.Labels[rackLabel] = spec, "from-noded"
		if got := initializedNode(node, &machine.Machine{}); got != nil {
			t.Errorf("%+v: got %v, want no change", spec, got)
		}
	}
}

func TestTimeUntilRemoval_Candidates(t *testing.T) {
	const never = -1
	for name, tc := range map[string]struct {
		change func(*corev1.Node, *machine.Machine)
		want   time.Duration
	}{
		"lost":              {func(*corev1.Node, *machine.Machine) {}, 0},
		"not opted in":      {func(_ *corev1.Node, m *machine.Machine) { m.Spec.RemoveNodeAfter = nil }, never},
		"reports not ready": {func(n *corev1.Node, _ *machine.Machine) { n.Status.Conditions[0].Status = corev1.ConditionFalse }, never},
		"off by operator": {func(n *corev1.Node, _ *machine.Machine) {
			n.Spec.Taints = []corev1.Taint{{Key: machine.PoweredOffTaint}}
		}, never},
		"off by autoscaler": {func(n *corev1.Node, _ *machine.Machine) {
			n.Spec.Taints = []corev1.Taint{{Key: autoscaling.SuspendedTaint}}
		}, never},
		"new Machine": {func(_ *corev1.Node, m *machine.Machine) { m.CreationTimestamp.Time = testNow }, time.Hour},
		"just switched on": {func(_ *corev1.Node, m *machine.Machine) {
			m.Status.Request = &machine.Request{Action: machine.ActionOn, Phase: machine.Succeeded, PhaseTime: metav1.NewTime(testNow)}
		}, time.Hour},
	} {
		node, m := newNode("a", corev1.ConditionUnknown), newMachine("a")
		tc.change(node, m)
		got, candidate := timeUntilRemoval(node, m, testNow.Sub)
		if !candidate {
			got = never
		}
		if got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

func TestRemovalBlocker_Rules(t *testing.T) {
	volumeOn := func(nodes ...string) []*corev1.PersistentVolume {
		term := corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: nodes}}}
		affinity := &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{term}}}
		return []*corev1.PersistentVolume{{Spec: corev1.PersistentVolumeSpec{NodeAffinity: affinity}}}
	}
	podOf := func(kind string) []*corev1.Pod {
		return []*corev1.Pod{{ObjectMeta: metav1.ObjectMeta{OwnerReferences: []metav1.OwnerReference{{Kind: kind, Controller: new(true)}}}}}
	}
	for name, tc := range map[string]struct {
		change func(*removalState)
		want   string
	}{
		"stateless pod":                  {func(s *removalState) { s.pods = podOf("ReplicaSet") }, ""},
		"StatefulSet pod":                {func(s *removalState) { s.pods = podOf("StatefulSet") }, "may still be running"},
		"StatefulSet pod, confirmed off": {func(s *removalState) { s.pods, s.power = podOf("StatefulSet"), machine.PowerOff }, ""},
		"attached volume":                {func(s *removalState) { s.node.Status.VolumesAttached = []corev1.AttachedVolume{{}} }, "attached"},
		"local volume":                   {func(s *removalState) { s.volumes, s.power = volumeOn("a"), machine.PowerOff }, "only there"},
		"shared volume":                  {func(s *removalState) { s.volumes = volumeOn("a", "b") }, ""},
		"peer":                           {func(s *removalState) { s.isPeer = true }, "peer"},
		"host has power":                 {func(s *removalState) { s.power = machine.PowerOn }, "has power"},
		"many lost nodes":                {func(s *removalState) { s.nodes = append(s.nodes, newNode("c", corev1.ConditionUnknown)) }, "2 of 3"},
	} {
		node := newNode("a", corev1.ConditionUnknown)
		s := removalState{node: node, power: machine.PowerUnknown, nodes: []*corev1.Node{node, newNode("b", corev1.ConditionTrue)}}
		tc.change(&s)
		if got := removalBlocker(s); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
