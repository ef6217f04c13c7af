package restorestate

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/store"
)

// NewerClaims names, as NAMESPACE/NAME, the PVCs that got their volumes after the snapshot.
type NewerClaims struct {
	Kept []string
	// Exchanged PVCs had another volume in the snapshot. Its name follows. Its PersistentVolume stays, also if it was
	// deleted since, because the newer PVC may be the empty successor of one that was deleted by accident.
	Exchanged []string
	// Contested PVCs are not usable, because their volume, whose name follows, returns to its PVC in the snapshot.
	Contested []string
}

// KeepNewerClaims copies each PVC that was bound after the snapshot, with its PersistentVolume, StorageClass and
// namespace. A workload would otherwise create it again, and get an empty volume.
//
// It must run before InvalidateAttachments and RetainVolumes. The arguments and the handling of errors are theirs.
func KeepNewerClaims(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (NewerClaims, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	a := &claimAmender{storageCodec: &storageCodec{encryptionConfig: encryptionConfig}, restored: restored, replaced: replaced}
	if !a.sameCluster(ctx, restored, replaced) {
		return NewerClaims{}, nil
	}
	// All PVCs come first, because only then is it known which volumes the snapshot's PVCs still have.
	claimErr := forEachObject(ctx, a.storageCodec, replaced, claimResource, func(kv *mvccpb.KeyValue, claim *corev1.PersistentVolumeClaim) error {
		return a.keepClaim(ctx, kv, claim)
	})
	errs := []error{claimErr}
	for _, claim := range a.copied {
		errs = append(errs, a.keepVolume(ctx, claim))
	}
	return a.result, errors.Join(errs...)
}

// claimAmender is one run of KeepNewerClaims.
type claimAmender struct {
	*storageCodec
	restored, replaced *store.Store
	copied             []*corev1.PersistentVolumeClaim
	result             NewerClaims
}

func (a *claimAmender) keepClaim(ctx context.Context, kv *mvccpb.KeyValue, claim *corev1.PersistentVolumeClaim) error {
	if claim.Spec.VolumeName == "" || !hasKey(a.replaced, volumePrefix+claim.Spec.VolumeName) || claim.DeletionTimestamp != nil || isEphemeral(claim) {
		return nil
	}
	old := &corev1.PersistentVolumeClaim{}
	if a.get(ctx, a.restored, claimResource, string(kv.Key), old) && old.UID == claim.UID && old.Spec.VolumeName == claim.Spec.VolumeName &&
		hasKey(a.restored, volumePrefix+old.Spec.VolumeName) {
		return nil
	}
	if exists, err := a.keepNamespace(ctx, a.restored, a.replaced, claim.Namespace); err != nil || !exists {
		return err
	}
	// The garbage collector would delete a PVC whose owners are newer than the snapshot.
	claim.OwnerReferences = slices.DeleteFunc(claim.OwnerReferences, func(ref metav1.OwnerReference) bool {
		return ref.Kind == "Pod" || !a.ownerStays(ctx, a.restored, claim.Namespace, ref, maxOwnerDepth)
	})
	if err := a.putObject(ctx, a.restored, claimResource, kv, claim); err != nil {
		return err
	}
	a.copied = append(a.copied, claim)
	if old.Spec.VolumeName != "" && old.Spec.VolumeName != claim.Spec.VolumeName {
		a.result.Exchanged = append(a.result.Exchanged, claim.Namespace+"/"+claim.Name+": "+old.Spec.VolumeName)
	}
	return nil
}

func (a *claimAmender) keepVolume(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	name, key, old := claim.Namespace+"/"+claim.Name, volumePrefix+claim.Spec.VolumeName, &corev1.PersistentVolume{}
	if a.get(ctx, a.restored, volumeResource, key, old) && old.Spec.ClaimRef != nil && old.Spec.ClaimRef.UID != claim.UID {
		ref, other := old.Spec.ClaimRef, &corev1.PersistentVolumeClaim{}
		if a.get(ctx, a.restored, claimResource, claimPrefix+ref.Namespace+"/"+ref.Name, other) && other.UID == ref.UID &&
			other.Spec.VolumeName == claim.Spec.VolumeName && other.DeletionTimestamp == nil {
			a.result.Contested = append(a.result.Contested, name+": "+claim.Spec.VolumeName)
			return nil
		}
	}
	if err := put(a.restored, []byte(key), getKey(a.replaced, key).GetValue()); err != nil {
		return err
	}
	a.result.Kept = append(a.result.Kept, name)
	if claim.Spec.StorageClassName == nil {
		return nil
	}
	return copyIfMissing(a.restored, a.replaced, "/registry/storageclasses/"+*claim.Spec.StorageClassName)
}

// isEphemeral reports whether a PVC is that of a generic ephemeral volume, which is meant to go with its pod.
func isEphemeral(claim *corev1.PersistentVolumeClaim) bool {
	owner := metav1.GetControllerOf(claim)
	return owner != nil && owner.Kind == "Pod" && strings.HasPrefix(claim.Name, owner.Name+"-")
}

// keepNamespace copies a namespace that restored lacks, unless it is being deleted. It reports whether restored has it.
func (c *storageCodec) keepNamespace(ctx context.Context, restored, replaced *store.Store, name string) (exists bool, _ error) {
	key, namespace := namespacePrefix+name, &corev1.Namespace{}
	if hasKey(restored, key) {
		return true, nil
	}
	if !c.get(ctx, replaced, namespaceResource, key, namespace) || namespace.DeletionTimestamp != nil {
		return false, nil
	}
	return true, copyIfMissing(restored, replaced, key)
}

// copyIfMissing copies a key that only replaced has.
func copyIfMissing(restored, replaced *store.Store, key string) error {
	kv := getKey(replaced, key)
	if kv == nil || hasKey(restored, key) {
		return nil
	}
	return put(restored, kv.Key, kv.Value)
}
