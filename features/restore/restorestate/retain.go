package restorestate

import (
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/store"
)

const (
	claimPrefix     = "/registry/persistentvolumeclaims/"
	namespacePrefix = "/registry/namespaces/"
)

var (
	volumeResource    = corev1.Resource("persistentvolumes")
	claimResource     = corev1.Resource("persistentvolumeclaims")
	namespaceResource = corev1.Resource("namespaces")
)

// RetainVolumes changes the reclaim policy to Retain for the PersistentVolumes in restored whose deletion
// was pending, and returns their names. Such a volume may have been rescued and used again since the snapshot, and the
// restored cluster would delete it within seconds. It does the same for volumes that have the policy Retain or another PVC
// in replaced. A volume that was unclaimed stays reserved for that PVC, so that no other one gets its data.
// Volumes that have the policy Retain in replaced are named in alreadyRetained instead of retained.
//
// The arguments and the handling of errors are those of InvalidateAttachments.
func RetainVolumes(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (retained, alreadyRetained []string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	err = forEachKey(restored, volumePrefix, func(kv *mvccpb.KeyValue) error {
		pv := &corev1.PersistentVolume{}
		if err := c.decode(ctx, volumeResource, kv, pv); err != nil {
			return err
		}
		latest := &corev1.PersistentVolume{}
		known := replaced != nil && c.get(ctx, replaced, volumeResource, string(kv.Key), latest)
		claim := latest.Spec.ClaimRef
		switch {
		case claim != nil && pv.Spec.ClaimRef == nil:
			pv.Spec.ClaimRef = &corev1.ObjectReference{APIVersion: claim.APIVersion, Kind: claim.Kind, Namespace: claim.Namespace, Name: claim.Name}
		case pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain:
			return nil
		case known && latest.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain:
		case claim != nil && claim.UID != pv.Spec.ClaimRef.UID:
		case !deletionPending(ctx, c, restored, pv):
			return nil
		}
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
		if err := c.putObject(ctx, restored, volumeResource, kv, pv); err != nil {
			return err
		}
		if latest.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain {
			alreadyRetained = append(alreadyRetained, pv.Name)
		} else {
			retained = append(retained, pv.Name)
		}
		return nil
	})
	return retained, alreadyRetained, err
}

// deletionPending reports whether controllers would reclaim the volume without any further request. A claim or
// namespace that cannot be read counts as deleted, which keeps the data.
func deletionPending(ctx context.Context, c *storageCodec, s *store.Store, pv *corev1.PersistentVolume) bool {
	ref := pv.Spec.ClaimRef
	if pv.DeletionTimestamp != nil || pv.Status.Phase == corev1.VolumeReleased {
		return true
	}
	if ref == nil || ref.UID == "" {
		return false
	}
	claim, namespace := &corev1.PersistentVolumeClaim{}, &corev1.Namespace{}
	if !c.get(ctx, s, claimResource, claimPrefix+ref.Namespace+"/"+ref.Name, claim) || !c.get(ctx, s, namespaceResource, namespacePrefix+ref.Namespace, namespace) {
		return true
	}
	boundElsewhere := claim.Spec.VolumeName != "" && claim.Spec.VolumeName != pv.Name
	return claim.UID != ref.UID || boundElsewhere || claim.DeletionTimestamp != nil || namespace.DeletionTimestamp != nil ||
		awaitsGarbageCollection(ctx, c, s, claim) || c.mayBeScaledAway(ctx, s, claim)
}
