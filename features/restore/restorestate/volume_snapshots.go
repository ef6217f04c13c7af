package restorestate

import (
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/store"
)

const snapshotContentPrefix = "/registry/snapshot.storage.k8s.io/volumesnapshotcontents/"

// RetainVolumeSnapshots sets the deletion policy Retain on the VolumeSnapshotContents whose deletion was pending or that
// have that policy in replaced, and returns their names.
//
// The arguments and the handling of errors are those of InvalidateAttachments.
func RetainVolumeSnapshots(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (retained []string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	resource := schema.GroupResource{Group: "snapshot.storage.k8s.io", Resource: "volumesnapshotcontents"}
	isRetained := func(content *unstructured.Unstructured) bool {
		policy, _, _ := unstructured.NestedString(content.Object, "spec", "deletionPolicy")
		return policy == "Retain"
	}
	err = forEachKey(restored, snapshotContentPrefix, func(kv *mvccpb.KeyValue) error {
		content, latest := &unstructured.Unstructured{}, &unstructured.Unstructured{}
		if err := c.decode(ctx, resource, kv, content); err != nil || isRetained(content) {
			return err
		}
		retainedLater := replaced != nil && c.get(ctx, replaced, resource, string(kv.Key), latest) && isRetained(latest)
		if !retainedLater && !c.snapshotDeletionPending(ctx, restored, content) {
			return nil
		}
		if err := unstructured.SetNestedField(content.Object, "Retain", "spec", "deletionPolicy"); err != nil {
			return err
		}
		retained = append(retained, content.GetName())
		return c.putObject(ctx, restored, resource, kv, content)
	})
	return retained, err
}

// snapshotDeletionPending is deletionPending for a VolumeSnapshotContent.
func (c *storageCodec) snapshotDeletionPending(ctx context.Context, s *store.Store, content *unstructured.Unstructured) bool {
	if content.GetDeletionTimestamp() != nil {
		return true
	}
	ref, _, _ := unstructured.NestedStringMap(content.Object, "spec", "volumeSnapshotRef")
	if ref["uid"] == "" {
		return false
	}
	snapshot := metav1.OwnerReference{APIVersion: content.GetAPIVersion(), Kind: "VolumeSnapshot", Name: ref["name"], UID: types.UID(ref["uid"])}
	namespace := &corev1.Namespace{}
	return !c.get(ctx, s, namespaceResource, namespacePrefix+ref["namespace"], namespace) || namespace.DeletionTimestamp != nil ||
		!c.ownerStays(ctx, s, ref["namespace"], snapshot, maxOwnerDepth)
}
