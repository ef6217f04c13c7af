package restorestate

import (
	"maps"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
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
		owners    map[string][]byte // by key
		// latest is the volume's policy in the replaced state; empty if that state is lost.
		latest corev1.PersistentVolumeReclaimPolicy
	}
	const retain, remove = corev1.PersistentVolumeReclaimRetain, corev1.PersistentVolumeReclaimDelete
	now := metav1.Now()
	// ownedBy gives the claim an owner with the UID "o", and stores value under key.
	ownedBy := func(apiVersion, kind, name, key string, value []byte) func(*state) {
		return func(s *state) {
			s.claim.OwnerReferences = []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: name, UID: "o"}}
			s.owners = map[string][]byte{"/registry/" + key: value}
		}
	}
	statefulSet := func(object metav1.ObjectMeta) func(*state) {
		return ownedBy("apps/v1", "StatefulSet", "db", "statefulsets/shop/db",
			encodeObject(t, &appsv1.StatefulSet{TypeMeta: metav1.TypeMeta{APIVersion: "apps/v1", Kind: "StatefulSet"}, ObjectMeta: object}))
	}
	custom := func(key, metadata string) func(*state) {
		return ownedBy("db.example/v1", "Cluster", "db", key, []byte(`{"metadata":{"uid":"o"`+metadata+`}}`))
	}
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

		"StatefulSet stays":           {statefulSet(metav1.ObjectMeta{UID: "o"}), remove},
		"StatefulSet is terminating":  {statefulSet(metav1.ObjectMeta{UID: "o", DeletionTimestamp: &now}), retain},
		"StatefulSet was recreated":   {statefulSet(metav1.ObjectMeta{UID: "other"}), retain},
		"pod is being scaled down":    {ownedBy("v1", "Pod", "db-1", "unrelated", nil), retain},
		"ephemeral volume of a pod":   {ownedBy("v1", "Pod", "data", "unrelated", nil), remove},
		"custom owner stays":          {custom("db.example/clusters/shop/db", ""), remove},
		"cluster-scoped owner stays":  {custom("db.example/clusters/db", ""), remove},
		"custom owner is terminating": {custom("db.example/clusters/shop/db", `,"deletionTimestamp":"2026-01-01T00:00:00Z"`), retain},
		"custom owner is gone":        {custom("db.example/clusters/elsewhere/db", ""), retain},
	} {
		t.Run(name, func(t *testing.T) {
			s := &state{
				pv: corev1.PersistentVolume{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolume"}, ObjectMeta: metav1.ObjectMeta{Name: "v"},
					Spec:   corev1.PersistentVolumeSpec{PersistentVolumeReclaimPolicy: remove, ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "data-db-1", UID: "u"}},
					Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeBound}},
				claim: corev1.PersistentVolumeClaim{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"}, ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data-db-1", UID: "u"},
					Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "v"}},
				namespace: corev1.Namespace{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Namespace"}},
			}
			c.change(s)
			values := map[string][]byte{"/registry/persistentvolumes/v": encodeObject(t, &s.pv), "/registry/namespaces/shop": encodeObject(t, &s.namespace)}
			if !s.noClaim {
				values["/registry/persistentvolumeclaims/shop/data-db-1"] = encodeObject(t, &s.claim)
			}
			maps.Copy(values, s.owners)
			restored := newStoreWithValues(t, values)
			var replaced *store.Store
			if s.latest != "" {
				s.pv.Spec.PersistentVolumeReclaimPolicy = s.latest
				replaced = newStoreWithValues(t, map[string][]byte{"/registry/persistentvolumes/v": encodeObject(t, &s.pv)})
			}

			names, alreadyRetained, err := RetainVolumes(t.Context(), restored, replaced, "")
			if err != nil {
				t.Fatal(err)
			}
			got := &corev1.PersistentVolume{}
			if !(&storageCodec{}).get(t.Context(), restored, volumeResource, "/registry/persistentvolumes/v", got) {
				t.Fatal("the volume cannot be read any more")
			}
			if policy := got.Spec.PersistentVolumeReclaimPolicy; policy != c.want {
				t.Errorf("got the policy %s, want %s", policy, c.want)
			}
			if slices.Contains(alreadyRetained, "v") != (s.latest == retain) {
				t.Errorf("got %q as already retained, want the volume only if the replaced state retains it", alreadyRetained)
			}
			if slices.Contains(slices.Concat(names, alreadyRetained), "v") != (c.want == retain) {
				t.Errorf("got the names %q, want the volume named only if it was changed", names)
			}
		})
	}
}
