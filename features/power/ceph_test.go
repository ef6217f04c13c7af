package power

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"

	"github.com/tripod-cluster/tripod/api/machine"
)

// fakeCeph has daemons on the hosts a and b.
type fakeCeph struct{ refusal error }

func (fakeCeph) RunsDaemons(node string) bool            { return node == "a" || node == "b" }
func (f fakeCeph) MayStop(context.Context, string) error { return f.refusal }

func TestCheck_AsksCeph(t *testing.T) {
	node := func(name string, ready corev1.ConditionStatus) *corev1.Node {
		return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}}}
	}
	off := func(phase machine.Phase, age time.Duration) *machine.Request {
		return &machine.Request{Action: machine.ActionOff, Phase: phase, PhaseTime: metav1.NewTime(time.Now().Add(-age))}
	}
	a, refusal := node("a", corev1.ConditionTrue), errors.New("too few copies")
	for name, c := range map[string]struct {
		node       *corev1.Node
		refusal    error
		requestOfB *machine.Request
		want       string
	}{
		"Ceph agrees":               {a, nil, nil, "<nil>"},
		"Ceph refuses":              {a, refusal, nil, refusal.Error()},
		"no daemons":                {node("c", corev1.ConditionTrue), refusal, nil, "<nil>"},
		"the host hangs":            {node("a", corev1.ConditionUnknown), refusal, nil, "<nil>"},
		"another host is going off": {a, nil, off(machine.PoweringOff, time.Hour), "b also has Ceph daemons"},
		"another host just stopped": {a, nil, off(machine.Succeeded, time.Second), "b also has Ceph daemons"},
		"another host is long off":  {a, nil, off(machine.Succeeded, time.Hour), "<nil>"},
	} {
		b, err := (&machine.Machine{ObjectMeta: metav1.ObjectMeta{Name: "b"}, Status: machine.Status{Request: c.requestOfB}}).ToUnstructured()
		if err != nil {
			t.Fatal(err)
		}
		hosts := &Hosts{
			Machines: machine.Client{Dynamic: dynamicfake.NewSimpleDynamicClient(runtime.NewScheme(), b)}, Ceph: fakeCeph{c.refusal},
			Nodes: func() []*corev1.Node { return []*corev1.Node{c.node, node("b", corev1.ConditionTrue)} }, Peers: func() []Peer { return nil },
		}
		request := &machine.Request{Action: machine.ActionOff, Requester: machine.ByOperator, IgnorePods: true}
		if got := hosts.Check(t.Context(), &machine.Machine{Spec: machine.Spec{IPMI: &machine.IPMI{}}}, c.node, request); !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestCheckCeph_RefusesTheAutoscalerEvenIfCephAgrees(t *testing.T) {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}}
	err := (&Hosts{Ceph: fakeCeph{}}).checkCeph(t.Context(), node, &machine.Request{Requester: machine.ByAutoscaler})
	if !strings.Contains(fmt.Sprint(err), "never switched off automatically") {
		t.Errorf("got %v, want a refusal", err)
	}
}
