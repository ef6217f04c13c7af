package persistentvolume

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
)

func TestLostClaim_BindsToRecreatedVolumeWithoutClaimRef(t *testing.T) {
	c, _ := run(t, newClaim("c", boundTo("v")))
	claimIs(t, c, "c", corev1.ClaimLost, "v")
	c.Settle(t)
	if _, err := c.CoreV1().PersistentVolumes().Create(t.Context(), newVolume("v", "1Gi"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	claimIs(t, c, "c", corev1.ClaimBound, "v")
}

func TestMatch_SkipsPreboundVolumeWithWrongAccessMode(t *testing.T) {
	readOnly := newVolume("read-only", "1Gi", func(v *corev1.PersistentVolume) {
		v.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany}
		v.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: "c"}
	})
	c, _ := run(t, readOnly, newVolume("writable", "1Gi"), newClaim("c"))
	claimIs(t, c, "c", corev1.ClaimBound, "writable")
}

func TestMatch_RestoredClaimBindsOnlyItsOwnVolume(t *testing.T) {
	claim := newClaim("c")
	claim.UID = "restored"
	restoreclaim.SetSource(claim, "token", "")
	reserved, filled := newVolume("reserved", "1Gi"), newVolume("filled", "2Gi")
	reserved.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: "c"}
	filled.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: "c", UID: claim.UID}
	c, _ := run(t, reserved, newVolume("free", "1Gi"), claim)
	c.Settle(t)
	if _, err := c.CoreV1().PersistentVolumes().Create(t.Context(), filled, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	claimIs(t, c, "c", corev1.ClaimBound, "filled")
}
