package operations_test

import (
	"context"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
)

type cephOnWorker struct{}

func (cephOnWorker) RunsDaemons(node string) bool          { return node == "worker" }
func (cephOnWorker) MayStop(context.Context, string) error { return nil }

func TestPowerOffOfACephHost_ConflictsWithAnUpgrade(t *testing.T) {
	start := map[operation.Kind]starter{
		operation.Upgrade:   starters[operation.Upgrade],
		operation.PeerPower: call(powerapi.RequestPowerRoute, powerapi.PowerRequest{Node: "worker", Action: "off"}),
	}
	for first, second := range map[operation.Kind]operation.Kind{operation.Upgrade: operation.PeerPower, operation.PeerPower: operation.Upgrade} {
		c := newCluster(t)
		c.hosts.Ceph = cephOnWorker{}
		c.nodes[1].Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		_, err := c.hosts.Kube.CoreV1().Nodes().UpdateStatus(t.Context(), c.nodes[1], metav1.UpdateOptions{})
		must(t, err)
		must(t, start[first](t.Context(), c.peers[0]))
		wantRefusal(t, start[second](t.Context(), c.peers[1]), first.Rule())
	}
}
