package attachdetach

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
)

func TestMayDetach_FencedNodeReleasesOnlyListedVolumes(t *testing.T) {
	node := nodeWith(false, "in-use")
	node.Annotations[fencednode.ReleasedVolumesAnnotation] = "a,b"
	fenced := []corev1.Taint{fencednode.Taint()}
	for _, c := range []struct {
		taints []corev1.Taint
		volume string
		want   bool
	}{{nil, "b", false}, {fenced, "b", true}, {fenced, "c", false}} {
		node.Spec.Taints = c.taints
		h := held{va: &storagev1.VolumeAttachment{}, unique: "in-use", since: time.Now()}
		h.va.Spec.Source.PersistentVolumeName = &c.volume
		if got := mayDetach(node, h, h.since); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
	if MarkRestored(node); !mayHaveUntrackedMounts(node) {
		t.Error("a fencing taint from a snapshot counts as proof that the node has no mounts")
	}
}
