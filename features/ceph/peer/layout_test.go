package peer

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

func TestMergeDisks_KeepsTheRequestOfEachDiskThatCephHas(t *testing.T) {
	disk := func(id int, node, device string, memory int64) cephapi.AddedDisk {
		return cephapi.AddedDisk{ID: id, AddDiskRequest: cephapi.AddDiskRequest{Node: node, Device: device, Memory: memory}}
	}
	kept, unstarted := disk(0, "a.example.com", "/dev/disk/by-path/x", 1), disk(1, "b", "/dev/sdb", 1)
	recorded := []cephapi.AddedDisk{kept, unstarted, disk(2, "c", "/dev/removed", 1), disk(3, "c", "/dev/replaced", 1)}
	found := []cephapi.Disk{{ID: 0, Host: "a", Device: "/dev/sdc"}, {ID: 1}, {ID: 3, Host: "d", Device: "/dev/sdd"}, {ID: 4}}
	if got, want := mergeDisks(recorded, found), []cephapi.AddedDisk{kept, unstarted, disk(3, "d", "/dev/sdd", 0)}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestClientAttempts_OnlyReadyNodesWithoutTheClientAreDue(t *testing.T) {
	node := func(uid types.UID, ready corev1.ConditionStatus, client string) *corev1.Node {
		n := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}}}
		n.UID, n.Labels = uid, map[string]string{cephapi.ClientLabel: client}
		return n
	}
	nodes := []*corev1.Node{node("new", "True", ""), node("failed", "True", ""), node("down", "False", ""), node("done", "True", "true")}
	now := time.Now()
	attempts := clientAttempts{"failed": now}
	for i, at := range []time.Time{now.Add(time.Minute), now.Add(clientRetryInterval)} {
		if got := attempts.due(nodes, at); !slices.Equal(got, nodes[:i+1]) {
			t.Errorf("after %v: got %d nodes, want the first %d", at.Sub(now), len(got), i+1)
		}
	}
}
