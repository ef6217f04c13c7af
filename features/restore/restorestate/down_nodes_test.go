package restorestate

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	fencedTaintJSON    = `{"key":"node.kubernetes.io/out-of-service","value":"fenced","effect":"NoSchedule"}`
	suspendedTaintJSON = `{"key":"autoscaling.tripod.dev/suspended","effect":"NoSchedule"}`
)

func readyNodeJSON(taint string) []byte {
	return fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Node","metadata":{"name":"n1"},"spec":{"taints":[%s]},
		"status":{"conditions":[{"type":"Ready","status":"True"}]}}`, taint)
}

func ownedPodJSON(owner, restartPolicy, node, phase string) []byte {
	return fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Pod","metadata":{"namespace":"shop","name":"p","ownerReferences":[{"kind":%q,"controller":true}]},
		"spec":{"restartPolicy":%q,"nodeName":%q},"status":{"phase":%q}}`, owner, restartPolicy, node, phase)
}

func TestKeepNodesDown_MarksNodesAsUnreachable(t *testing.T) {
	for name, c := range map[string]struct{ oldTaint, latestTaint, want, nextStep string }{
		"healthy":             {"", "", "{[] [] []}", ""},
		"fenced":              {"", fencedTaintJSON, "{[n1] [] []}", "kubectl taint node n1"},
		"switched off":        {"", suspendedTaintJSON, "{[] [n1] []}", "controld node power on n1"},
		"off in the snapshot": {suspendedTaintJSON, suspendedTaintJSON, "{[] [] []}", ""},
	} {
		const key = nodePrefix + "n1"
		restored, node := newStoreWithValues(t, map[string][]byte{key: readyNodeJSON(c.oldTaint)}), &corev1.Node{}
		got, err := KeepNodesDown(t.Context(), restored, newStoreWithValues(t, map[string][]byte{key: readyNodeJSON(c.latestTaint)}), "")
		if err != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, %v; want %s", name, got, err, c.want)
		}
		(&storageCodec{}).get(t.Context(), restored, nodeResource, key, node)
		ready, wantDown := kubenode.ReadyCondition(node), c.nextStep != ""
		tainted := len(node.Spec.Taints) == 1 && node.Spec.Taints[0].Key == corev1.TaintNodeUnreachable
		if tainted != wantDown || (ready.Status == corev1.ConditionUnknown) != wantDown || !strings.Contains(ready.Message, c.nextStep) {
			t.Errorf("%s: got %v and the taints %v; want unreachable: %t, with %q", name, ready, node.Spec.Taints, wantDown, c.nextStep)
		}
	}
}

func TestKeepNodesDown_OmitsOnlyStoppedReplicas(t *testing.T) {
	replica := func(node, phase string) []byte { return ownedPodJSON("StatefulSet", "Always", node, phase) }
	running := replica("n1", "Running")
	for name, c := range map[string]struct {
		old, latest []byte
		wantOmitted bool
	}{
		"deleted":               {running, nil, true},
		"failed":                {running, replica("n1", "Failed"), true},
		"unscheduled successor": {running, replica("", "Pending"), true},
		"running successor":     {running, replica("n2", "Running"), false},
		"not deleted":           {running, running, false},
		"unreadable":            {running, []byte("damaged"), false},
		"on another node":       {replica("n2", "Running"), nil, false},
		"DaemonSet":             {ownedPodJSON("DaemonSet", "Always", "n1", "Running"), nil, false},
		"Job":                   {ownedPodJSON("Job", "OnFailure", "n1", "Running"), nil, false},
	} {
		const key = podPrefix + "shop/p"
		restored := newStoreWithValues(t, map[string][]byte{nodePrefix + "n1": readyNodeJSON(""), key: c.old})
		latest := map[string][]byte{nodePrefix + "n1": readyNodeJSON(fencedTaintJSON)}
		if c.latest != nil {
			latest[key] = c.latest
		}
		got, err := KeepNodesDown(t.Context(), restored, newStoreWithValues(t, latest), "")
		if err != nil || hasKey(restored, key) == c.wantOmitted || (len(got.OmittedPods) == 1) != c.wantOmitted {
			t.Errorf("%s: got %v, %v; want the pod omitted: %t", name, got, err, c.wantOmitted)
		}
	}
}
