package diskprovisioner

import (
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/proto"
	utilcache "k8s.io/apimachinery/pkg/util/cache"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestCreatePV_MentionsTheTrashedVolumeOfTheSameClaim(t *testing.T) {
	k, nodes := runtimetest.New(t), &fixture{onCSICall: func(string, proto.Message) error { return nil }}
	c := &controller{client: k.Clientset, nodeClient: nodes, queue: noopQueue{}, events: runtime.NewDedupRecorder(k.Events), lastTrashed: utilcache.NewLRUExpireCache(1)}
	c.attemptsByClaim, c.clock = map[string]provisionAttempt{}, k.Clock
	old := newPVOnNode("a", "pvc-old", "old")
	old.Annotations = map[string]string{disks.EraseAnnotation: "false"}
	old.Spec.ClaimRef.Namespace, old.Spec.ClaimRef.Name = "default", "of-2"
	if err := c.removeVolume(t.Context(), old, "a"); err != nil {
		t.Fatal(err)
	}
	for _, uid := range []string{"1", "2"} {
		state := claimState{claim: newTestPVC(uid, ""), class: storageClass("local", disks.DefaultPool)}
		if _, err := c.createPV(t.Context(), "default/of-"+uid, state, "a", &csi.Volume{VolumeId: "default/pvc-" + uid}); err != nil {
			t.Fatal(err)
		}
		if events := strings.Join(k.Events.All(), "\n"); strings.Contains(events, "pvc-old") != (uid == "2") {
			t.Errorf("after PVC of-%s: got the events %q, want the old volume only for of-2", uid, events)
		}
	}
}
