package upgrade

import (
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
)

func suspendedWith(record string) func(*v1.Node) {
	return func(n *v1.Node) {
		n.Annotations = map[string]string{autoscaling.StateAnnotation: record}
		n.Spec.Taints = []v1.Taint{{Key: autoscaling.SuspendedTaint, Effect: v1.TaintEffectNoSchedule}}
	}
}

// The autoscaler does not start a cordoned host, so a rollback that cordoned it first would wait forever.
func TestCoordinator_WaitsForASuspendedNodeBeforeItCordons(t *testing.T) {
	c := newFakeClusterWithDatabase(t, Plan{Stage: Drain, Back: true})
	c.updateNodeAsAdmin(suspendedWith(`{"format":1,"phase":"Off"}`))
	if p := c.runSteps(2); c.node().Spec.Unschedulable || !strings.Contains(strings.Join(p.Waits, ""), "switched off: worker") {
		t.Fatalf("got cordoned=%v and the waits %q, want no cordon and a wait for the host", c.node().Spec.Unschedulable, p.Waits)
	}
	c.updateNodeAsAdmin(func(n *v1.Node) { n.Spec.Taints = nil })
	if p := c.runSteps(3); p.Stage != Install {
		t.Errorf("got the stage %s after the host started, want %s", p.Stage, Install)
	}
}

func TestAwaitSuspendedNodes_IgnoresHostsThatWillNotStart(t *testing.T) {
	skipped, blocked := &v1.Node{}, &v1.Node{}
	skipped.Name, blocked.Name = "skipped", "blocked"
	suspendedWith(`{"format":1,"phase":"Off"}`)(skipped)
	suspendedWith(`{"format":1,"phase":"Off","blocked":"it is cordoned"}`)(blocked)
	must(t, awaitSuspendedNodes(Plan{Request: Request{Skip: []string{"skipped"}}}, []*v1.Node{skipped, blocked}, &stageState{}))
	if got := memberFromNode(blocked).Unwell; !strings.Contains(got, "controld node power on blocked") {
		t.Errorf("got %q, want the command that starts the host", got)
	}
}
