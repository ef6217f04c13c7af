package restorestate

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/client-go/kubernetes/scheme"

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
	marked := 0
	errs = append(errs, forEachKey(restored, nodePrefix, func(kv *mvccpb.KeyValue) error {
		node := &corev1.Node{}
		if err := c.decode(ctx, nodeResource, kv, node); err != nil || !attachdetach.MarkRestored(node) {
			return err
		}
		node.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Node"))
		data, err := c.encode(ctx, nodeResource, kv, node)
		if err == nil {
			err = put(restored, kv.Key, data)
		}
		if err == nil {
			marked++
		}
		return err
	}))
	return marked, errors.Join(errs...)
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

// forEachKey calls f for every key under prefix, which must end in a slash. It continues after errors.
func forEachKey(s *store.Store, prefix string, f func(*mvccpb.KeyValue) error) error {
	var errs []error
	err := s.Scan([]byte(prefix), []byte(prefix[:len(prefix)-1]+"0"), 0, func(v *store.Version) bool {
		if err := f(v.KeyValue()); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", v.Key(), err))
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("list %s: %w", prefix, err)
	}
	return errors.Join(errs...)
}

func hasKey(s *store.Store, key string) bool {
	found, err := s.Range(&pb.RangeRequest{Key: []byte(key), CountOnly: true})
	return err == nil && found.Count > 0
}

func put(s *store.Store, key, data []byte) error {
	return s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: bytes.Clone(key), Value: bytes.Clone(data)}}).Err
}

// storageCodec reads and writes objects as the API server stores them.
type storageCodec struct {
	encryptionConfig string
	transformers     encryptionconfig.StaticTransformers // loaded for the first encrypted object
}

func isEncrypted(kv *mvccpb.KeyValue) bool { return bytes.HasPrefix(kv.Value, []byte("k8s:enc:")) }

func (c *storageCodec) decode(ctx context.Context, resource schema.GroupResource, kv *mvccpb.KeyValue, into runtime.Object) error {
	data, err := c.decrypt(ctx, resource, kv)
	if err == nil {
		_, _, err = scheme.Codecs.UniversalDeserializer().Decode(data, nil, into)
	}
	return err
}

func (c *storageCodec) decrypt(ctx context.Context, resource schema.GroupResource, kv *mvccpb.KeyValue) ([]byte, error) {
	if !isEncrypted(kv) {
		return kv.Value, nil
	}
	if c.transformers == nil {
		loaded, err := encryptionconfig.LoadEncryptionConfig(ctx, c.encryptionConfig, false, "")
		if err != nil { // not wrapped: it may quote keys
			return nil, fmt.Errorf("it is encrypted, and the encryption configuration %q cannot be loaded", c.encryptionConfig)
		}
		c.transformers = loaded.Transformers
	}
	data, _, err := c.transformers.TransformerForResource(resource).TransformFromStorage(ctx, kv.Value, value.DefaultContext(kv.Key))
	if err != nil {
		return nil, fmt.Errorf("decrypt: %w", err)
	}
	return data, nil
}

// encode returns the new value for kv, encrypted if the old one was. The object's kind must be set.
func (c *storageCodec) encode(ctx context.Context, resource schema.GroupResource, kv *mvccpb.KeyValue, object runtime.Object) ([]byte, error) {
	data, err := runtime.Encode(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), object)
	if err != nil || !isEncrypted(kv) {
		return data, err
	}
	return c.transformers.TransformerForResource(resource).TransformToStorage(ctx, data, value.DefaultContext(kv.Key))
}

// putPod stores the pod in place of kv.
func (c *storageCodec) putPod(ctx context.Context, s *store.Store, kv *mvccpb.KeyValue, pod *corev1.Pod) error {
	pod.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Pod"))
	data, err := c.encode(ctx, podResource, kv, pod)
	if err != nil {
		return err
	}
	return put(s, kv.Key, data)
}
