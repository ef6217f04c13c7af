package restorestate

import (
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/store"
)

const snapshotContentPrefix = "/registry/snapshot.storage.k8s.io/volumesnapshotcontents/"

// RetainVolumeSnapshots keeps the deletion policy Retain of the VolumeSnapshotContents that were given it after the
// snapshot, and returns their names. The arguments and the handling of errors are those of InvalidateAttachments.
func RetainVolumeSnapshots(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (retained []string, err error) {
	if replaced == nil {
		return nil, nil
	}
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
		if err := c.decode(ctx, resource, kv, content); err != nil || isRetained(content) || !c.get(ctx, replaced, resource, string(kv.Key), latest) || !isRetained(latest) {
			return err
		}
		if err := unstructured.SetNestedField(content.Object, "Retain", "spec", "deletionPolicy"); err != nil {
			return err
		}
		retained = append(retained, content.GetName())
		return c.putObject(ctx, restored, resource, kv, content)
	})
	return retained, err
}
