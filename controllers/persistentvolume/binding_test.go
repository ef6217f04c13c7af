package persistentvolume

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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
