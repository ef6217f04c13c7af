package restorestate

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/store"
)

func TestRetainVolumes_PendingDeletions(t *testing.T) {
	type state struct {
		pv        corev1.PersistentVolume
		claim     corev1.PersistentVolumeClaim
		namespace corev1.Namespace
		noClaim   bool
		// latest is the volume's policy in the replaced state; empty if that state is lost.
		latest corev1.PersistentVolumeReclaimPolicy
	}
	const retain, remove = corev1.PersistentVolumeReclaimRetain, corev1.PersistentVolumeReclaimDelete
	now := metav1.Now()
	for name, c := range map[string]struct {
		change func(*state)
		want   corev1.PersistentVolumeReclaimPolicy
	}{
		"bound":                     {func(s *state) { s.latest = remove }, remove},
		"being bound":               {func(s *state) { s.pv.Status.Phase, s.claim.Spec.VolumeName = corev1.VolumePending, "" }, remove},
		"available":                 {func(s *state) { s.pv.Status.Phase, s.pv.Spec.ClaimRef = corev1.VolumeAvailable, nil }, remove},
		"released":                  {func(s *state) { s.pv.Status.Phase, s.noClaim = corev1.VolumeReleased, true }, retain},
		"volume is terminating":     {func(s *state) { s.pv.DeletionTimestamp, s.pv.Spec.ClaimRef = &now, nil }, retain},
		"claim is gone":             {func(s *state) { s.noClaim = true }, retain},
		"claim was recreated":       {func(s *state) { s.claim.UID = "other" }, retain},
		"claim has another volume":  {func(s *state) { s.claim.Spec.VolumeName = "other" }, retain},
		"claim is terminating":      {func(s *state) { s.claim.DeletionTimestamp = &now }, retain},
		"namespace is terminating":  {func(s *state) { s.namespace.DeletionTimestamp = &now }, retain},
		"retained after the backup": {func(s *state) { s.latest = retain }, retain},
	} {
		t.Run(name, func(t *testing.T) {
			s := &state{
				pv: corev1.PersistentVolume{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolume"}, ObjectMeta: metav1.ObjectMeta{Name: "v"},
					Spec:   corev1.PersistentVolumeSpec{PersistentVolumeReclaimPolicy: remove, ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "data", UID: "u"}},
					Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeBound}},
				claim: corev1.PersistentVolumeClaim{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"}, ObjectMeta: metav1.ObjectMeta{UID: "u"},
					Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "v"}},
				namespace: corev1.Namespace{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Namespace"}},
			}
			c.change(s)
			values := map[string][]byte{"/registry/persistentvolumes/v": stored(t, &s.pv), "/registry/namespaces/shop": stored(t, &s.namespace)}
			if !s.noClaim {
				values["/registry/persistentvolumeclaims/shop/data"] = stored(t, &s.claim)
			}
			restored := storeOf(t, values)
			var replaced *store.Store
			if s.latest != "" {
				s.pv.Spec.PersistentVolumeReclaimPolicy = s.latest
				replaced = storeOf(t, map[string][]byte{"/registry/persistentvolumes/v": stored(t, &s.pv)})
			}

			names, err := RetainVolumes(t.Context(), restored, replaced, "")
			if err != nil {
				t.Fatal(err)
			}
			got := &corev1.PersistentVolume{}
			if !(&codec{}).get(t.Context(), restored, volumeResource, "/registry/persistentvolumes/v", got) {
				t.Fatal("the volume cannot be read any more")
			}
			if policy := got.Spec.PersistentVolumeReclaimPolicy; policy != c.want {
				t.Errorf("got the policy %s, want %s", policy, c.want)
			}
			if slices.Contains(names, "v") != (c.want == retain) {
				t.Errorf("got the names %q, want the volume named only if it was changed", names)
			}
		})
	}
}
