package restorestate

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// bind adds a PVC of the namespace shop, and its volume unless that is empty.
func (o objects) bind(name, uid, volume string) *corev1.PersistentVolumeClaim {
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: inShop(name), Spec: corev1.PersistentVolumeClaimSpec{VolumeName: volume, StorageClassName: new("fast")}}
	claim.UID = types.UID(uid)
	o[namespacePrefix+"shop"], o[claimPrefix+"shop/"+name] = shopNamespace(nil), claim
	o["/registry/storageclasses/fast"] = &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "fast"}}
	if volume != "" {
		o[volumePrefix+volume] = &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: volume}, Spec: corev1.PersistentVolumeSpec{
			PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete, ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: name, UID: claim.UID},
		}}
	}
	return claim
}

func TestProperty_KeepNewerClaims_NoVolumeIsLostOrReplacedByAnEmptyOne(t *testing.T) {
	property.Check(t, 500, func(rt *rapid.T) {
		drawState := func(label string) (objects, map[string]*corev1.PersistentVolumeClaim) {
			state, claims := objects{}, map[string]*corev1.PersistentVolumeClaim{}
			volumes := rapid.Permutation([]string{"", "v1", "v2", "v3"}).Draw(rt, label+" volumes")
			for i, name := range []string{"a", "b"} {
				if generation := rapid.IntRange(0, 2).Draw(rt, label+" "+name); generation > 0 {
					claims[name] = state.bind(name, fmt.Sprint(name, generation), volumes[i])
				}
			}
			return state, claims
		}
		old, oldClaims := drawState("snapshot")
		current, claims := drawState("current")
		if a := claims["a"]; a != nil && oldClaims["a"] == nil && rapid.Bool().Draw(rt, "owned") {
			a.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "newer", UID: "newer"}}
		}
		ctx, c, restored, replaced := t.Context(), &storageCodec{}, old.store(t), current.store(t)

		result, err := KeepNewerClaims(ctx, restored, replaced, "")
		_, _, retainErr := RetainVolumes(ctx, restored, replaced, "")
		if err := errors.Join(err, retainErr); err != nil {
			rt.Fatal(err)
		}
		for name, want := range claims {
			if want.Spec.VolumeName == "" {
				continue
			}
			got, pv := &corev1.PersistentVolumeClaim{}, &corev1.PersistentVolume{}
			if !c.get(ctx, restored, claimResource, claimPrefix+"shop/"+name, got) || got.Spec.VolumeName != want.Spec.VolumeName || len(got.OwnerReferences) > 0 ||
				!c.get(ctx, restored, volumeResource, volumePrefix+want.Spec.VolumeName, pv) {
				rt.Fatalf("%s: got %v, want it on %s without an owner", name, got, want.Spec.VolumeName)
			}
			if !hasKey(restored, namespacePrefix+"shop") || !hasKey(restored, "/registry/storageclasses/fast") {
				rt.Fatalf("%s: got no namespace or no StorageClass", name)
			}
			if contested := strings.Contains(strings.Join(result.Contested, " "), "shop/"+name); (pv.Spec.ClaimRef.UID != got.UID) != contested {
				rt.Fatalf("%s: got a volume for %v and %+v, want it bound or reported", name, pv.Spec.ClaimRef, result)
			}
			if deletionPending(ctx, c, restored, pv) && pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
				rt.Fatalf("%s: its volume would be deleted", name)
			}
		}
		for name, want := range oldClaims {
			if want.Spec.VolumeName == "" {
				continue
			}
			pv, latest := &corev1.PersistentVolume{}, claims[name]
			if !c.get(ctx, restored, volumeResource, volumePrefix+want.Spec.VolumeName, pv) ||
				deletionPending(ctx, c, restored, pv) && pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
				rt.Fatalf("%s: its volume in the snapshot is gone, or would be deleted: %v", name, pv)
			}
			hasNewer := latest != nil && latest.Spec.VolumeName != ""
			if slices.Contains(result.Exchanged, "shop/"+name+": "+pv.Name) != (hasNewer && latest.Spec.VolumeName != pv.Name) {
				rt.Fatalf("%s: got %+v, want it reported exactly if it has another volume", name, result)
			}
			if !hasNewer && pv.Spec.ClaimRef.UID != want.UID {
				rt.Fatalf("%s has no newer volume, but has lost that of the snapshot: %v", name, pv.Spec.ClaimRef)
			}
		}
	})
}

func TestKeepNewerClaims_OmitsClaimsThatAreMeantToGo(t *testing.T) {
	current := objects{}
	current.bind("deleted", "1", "v1").DeletionTimestamp = new(metav1.Now())
	current.bind("p-scratch", "2", "v2").OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "p", Controller: new(true)}}
	restored := objects{}.store(t)
	before := restored.Revision()
	if result, err := KeepNewerClaims(t.Context(), restored, current.store(t), ""); err != nil || restored.Revision() != before {
		t.Errorf("got %+v, %v, want no change", result, err)
	}
}
