package attachdetach

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
)

func TestMayDetach_SilentNodeKeepsItsISCSIDisk(t *testing.T) {
	node := nodeWith(false, "in-use")
	h := held{va: &storagev1.VolumeAttachment{Spec: storagev1.VolumeAttachmentSpec{Attacher: iscsiAttacherName}}, unique: "in-use"}
	if mayDetach(node, h, h.since.Add(time.Hour)) {
		t.Error("the disk is taken from a node that may still write to it")
	}
	node.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}}
	if !mayDetach(node, h, h.since) {
		t.Error("the disk stays on a node that is out of service")
	}
}
