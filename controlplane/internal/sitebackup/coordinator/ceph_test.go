package coordinator

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
)

func (in inventory) addCephClient(name string, ready corev1.ConditionStatus) {
	in.nodes[name] = &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{cephapi.ClientLabel: "true"}},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
	}
}

func TestVolumes_CephVolumeGoesToTheNodeOfItsPod(t *testing.T) {
	for name, c := range map[string]struct {
		pods map[string]corev1.PodPhase // by node
		want string
	}{
		"unused":       {nil, "ready"},
		"in use":       {map[string]corev1.PodPhase{"unready": corev1.PodRunning}, "unready"},
		"node is down": {map[string]corev1.PodPhase{"down": corev1.PodRunning}, "ready"},
		"pod waits":    {map[string]corev1.PodPhase{"ready": corev1.PodPending, "unready": corev1.PodRunning}, "unready"},
	} {
		in := newInventory("data")
		in.pvs["data"].Spec.CSI.Driver = cephapi.Driver
		wantEqual(t, "outcome without a client", in.volumes()[0].Outcome, sitebackup.Failed)
		in.addCephClient("ready", corev1.ConditionTrue)
		in.addCephClient("unready", corev1.ConditionFalse)
		in.addCephClient("down", corev1.ConditionUnknown)
		for node, phase := range c.pods {
			pod := newPod(node, "data")
			pod.Spec.NodeName, pod.Status.Phase = node, phase
			in.pods = append(in.pods, podtable.FromPod(pod))
		}
		v := in.volumes()[0]
		wantEqual(t, name, [2]string{v.Node, string(v.Outcome)}, [2]string{c.want, ""})
	}
}

func TestNextGroup_HasOneDriver(t *testing.T) {
	in, pod := newInventory("a", "b", "c"), newPod("p", "a", "b", "c")
	in.pvs["a"].Spec.CSI.Driver, in.pvs["c"].Spec.CSI.Driver, pod.Status.Phase = cephapi.Driver, cephapi.Driver, corev1.PodRunning
	in.pods = []*podtable.Row{podtable.FromPod(pod)}
	in.addCephClient("n1", corev1.ConditionTrue)
	group, rest, _ := nextGroup(in.volumes(), in.pods)
	wantEqual(t, "volumes on Ceph", len(group), 2)
	group, _, uids := nextGroup(rest, in.pods)
	wantEqual(t, "second job", group[0].Name+" of "+uids[0], "b of p")
}
