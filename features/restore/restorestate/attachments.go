package restorestate

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/tripod-cluster/tripod/controllers/attachdetach"
	"github.com/tripod-cluster/tripod/store"
)

const (
	nodePrefix       = "/registry/minions/"
	attachmentPrefix = "/registry/volumeattachments/"
	volumePrefix     = "/registry/persistentvolumes/"
)

var (
	nodeResource       = corev1.Resource("nodes")
	attachmentResource = storagev1.Resource("volumeattachments")
)

// InvalidateAttachments marks every Node in restored with attachdetach.MarkRestored and returns how many it marked.
//
// replaced is the state that the restore replaces, or nil if that is lost. It contains Nodes and VolumeAttachments that
// are newer than the snapshot. Those that involve volumes are copied: a node that joined later may have a volume
// mounted, and a CSI driver has to detach the volumes that it attached later.
//
// encryptionConfig is the path of the EncryptionConfiguration, or empty. An object that cannot be read is left as it
// is; the error names it, and all other objects are still processed.
func InvalidateAttachments(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	var errs []error
	if replaced != nil {
		errs = append(errs, copyNewerAttachmentsAndNodes(ctx, c, restored, replaced))
	}
	errs = append(errs, c.cancelDetachments(ctx, restored))
	marked := 0
	errs = append(errs, forEachKey(restored, nodePrefix, func(kv *mvccpb.KeyValue) error {
		node := &corev1.Node{}
		if err := c.decode(ctx, nodeResource, kv, node); err != nil || !attachdetach.MarkRestored(node) {
			return err
		}
		err := c.putObject(ctx, restored, nodeResource, kv, node)
		if err == nil {
			marked++
		}
		return err
	}))
	return marked, errors.Join(errs...)
}

// cancelDetachments undoes the pending deletion of VolumeAttachments, because a CSI driver would detach a volume that the
// node may have mounted again. The attach/detach controller deletes those that the node does not report in use.
func (c *storageCodec) cancelDetachments(ctx context.Context, s *store.Store) error {
	return forEachKey(s, attachmentPrefix, func(kv *mvccpb.KeyValue) error {
		va := &storagev1.VolumeAttachment{}
		if err := c.decode(ctx, attachmentResource, kv, va); err != nil || va.DeletionTimestamp == nil || !hasKey(s, nodePrefix+va.Spec.NodeName) {
			return err
		}
		va.DeletionTimestamp, va.DeletionGracePeriodSeconds = nil, nil
		return c.putObject(ctx, s, attachmentResource, kv, va)
	})
}

// copyNewerAttachmentsAndNodes copies the attachments of restored PersistentVolumes, and the nodes with attached volumes, that only
// replaced has.
func copyNewerAttachmentsAndNodes(ctx context.Context, c *storageCodec, restored, replaced *store.Store) error {
	return errors.Join(
		forEachKey(replaced, attachmentPrefix, func(kv *mvccpb.KeyValue) error {
			va := &storagev1.VolumeAttachment{}
			if hasKey(restored, string(kv.Key)) {
				return nil
			}
			if err := c.decode(ctx, attachmentResource, kv, va); err != nil {
				return err
			}
			if pv := va.Spec.Source.PersistentVolumeName; pv == nil || !hasKey(restored, volumePrefix+*pv) {
				return nil
			}
			return put(restored, kv.Key, kv.Value)
		}),
		forEachKey(replaced, nodePrefix, func(kv *mvccpb.KeyValue) error {
			node := &corev1.Node{}
			if hasKey(restored, string(kv.Key)) {
				return nil
			}
			if err := c.decode(ctx, nodeResource, kv, node); err != nil || len(node.Status.VolumesAttached)+len(node.Status.VolumesInUse) == 0 {
				return err
			}
			return put(restored, kv.Key, kv.Value)
		}))
}
