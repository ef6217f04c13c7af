package diskprovisioner

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/kube/poolproblem"
)

func TestRefreshPools_PublishesAPoolThatNeverWorked(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": 0})
	f.pools = []disks.Pool{{Name: "fast", Message: "pool fast: its disk is not mounted"}}
	f.reconcile(nodeKeyPrefix + "a")
	list, err := f.cluster.StorageV1().CSIStorageCapacities(capacityNamespace).List(t.Context(), metav1.ListOptions{LabelSelector: poolproblem.Key})
	if err != nil {
		t.Fatal(err)
	}
	if len(list.Items) != 1 {
		t.Fatalf("got %d objects with a problem, want 1", len(list.Items))
	}
	got := &list.Items[0]
	if poolproblem.Message(got) != f.pools[0].Message || got.NodeTopology.MatchLabels[disks.TopologyKey] != "a" || !got.Capacity.IsZero() {
		t.Errorf("got %v, want the pool's problem on node a, without any capacity", got)
	}
}
