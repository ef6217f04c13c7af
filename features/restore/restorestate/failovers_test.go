package restorestate

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/store"
)

func TestKeepMovedPods_SuccessorOnAnotherNode(t *testing.T) {
	state := func(uid, node, owner, volume string) *store.Store {
		return newStoreWithValues(t, map[string][]byte{
			nodePrefix + "n2":                encodedNode(t, "n2"),
			"/registry/statefulsets/shop/db": fmt.Appendf(nil, `{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":"db","uid":%q}}`, owner),
			podPrefix + "shop/db-0": fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Pod",
				"metadata":{"namespace":"shop","name":"db-0","uid":%q,"ownerReferences":[{"kind":"StatefulSet","name":"db","uid":%q,"controller":true}]},
				"spec":{"nodeName":%q,"volumes":[{"persistentVolumeClaim":{"claimName":"data"}}]}}`, uid, owner, node),
			"/registry/persistentvolumeclaims/shop/data": fmt.Appendf(nil, `{"apiVersion":"v1","kind":"PersistentVolumeClaim","spec":{"volumeName":%q}}`, volume),
		})
	}
	midFailover := state("old", "n1", "set", "pv")
	midFailover.Apply(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte(podPrefix + "shop/db-0")}})
	if _, err := KeepMovedPods(t.Context(), midFailover, state("new", "n1", "set", "pv"), ""); err != nil || hasKey(midFailover, podPrefix+"shop/db-0") {
		t.Errorf("got %v or a pod on a node that the snapshot lacks, want neither", err)
	}
	if kept, err := KeepMovedPods(t.Context(), midFailover, state("new", "n2", "set", "pv"), ""); err != nil || len(kept) != 1 {
		t.Errorf("got %q, %v; want the successor of a pod that the snapshot lacks", kept, err)
	}
	upgraded := state("old", "n1", "set", "pv")
	const set = `{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":"db","uid":"set"},"status":{"currentRevision":"old","updateRevision":"old"}}`
	upgraded.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/statefulsets/shop/db"), Value: []byte(set)}})
	if kept, err := KeepMovedPods(t.Context(), upgraded, state("new", "n2", "set", "pv"), ""); err != nil || len(kept) > 0 {
		t.Errorf("got %q, %v; want no successor of another revision, which would hide the upgrade from HoldPods", kept, err)
	}
	for name, c := range map[string]struct{ node, owner, volume, want string }{
		"moved":               {"n2", "set", "pv", "new [shop/db-0]"},
		"same node":           {"n1", "set", "pv", "old []"},
		"unscheduled":         {"", "set", "pv", "old []"},
		"node joined later":   {"n3", "set", "pv", "old []"},
		"another StatefulSet": {"n2", "other", "pv", "old []"},
		"another volume":      {"n2", "set", "other", "old []"},
	} {
		restored, pod := state("old", "n1", "set", "pv"), &corev1.Pod{}
		kept, err := KeepMovedPods(t.Context(), restored, state("new", c.node, c.owner, c.volume), "")
		(&storageCodec{}).get(t.Context(), restored, podResource, podPrefix+"shop/db-0", pod)
		if got := fmt.Sprintf("%s %v", pod.UID, kept); got != c.want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
