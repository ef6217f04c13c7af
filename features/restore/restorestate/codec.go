package restorestate

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/store"
)

// forEachKey calls f for every key that begins with prefix. It continues after errors.
func forEachKey(s *store.Store, prefix string, f func(*mvccpb.KeyValue) error) error {
	var errs []error
	end := []byte(prefix)
	end[len(end)-1]++
	err := s.Scan([]byte(prefix), end, 0, func(v *store.Version) bool {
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

// getKey returns nil if the key does not exist.
func getKey(s *store.Store, key string) *mvccpb.KeyValue {
	found, err := s.Range(&pb.RangeRequest{Key: []byte(key)})
	if err != nil || len(found.Kvs) == 0 {
		return nil
	}
	return found.Kvs[0]
}

func deleteKey(s *store.Store, key []byte) error {
	return s.Apply(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: key}}).Err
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
	if err != nil {
		return err
	}
	_, _, err = scheme.Codecs.UniversalDeserializer().Decode(data, nil, into)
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

// get reads one object, and reports whether it exists and could be read.
func (c *storageCodec) get(ctx context.Context, s *store.Store, resource schema.GroupResource, key string, into runtime.Object) bool {
	kv := getKey(s, key)
	return kv != nil && c.decode(ctx, resource, kv, into) == nil
}

// putObject stores the object that was decoded from kv in its place, encrypted if kv was.
func (c *storageCodec) putObject(ctx context.Context, s *store.Store, resource schema.GroupResource, kv *mvccpb.KeyValue, object runtime.Object) error {
	data, err := marshalObject(object)
	if err != nil {
		return err
	}
	if isEncrypted(kv) {
		data, err = c.transformers.TransformerForResource(resource).TransformToStorage(ctx, data, value.DefaultContext(kv.Key))
		if err != nil {
			return err
		}
	}
	return put(s, kv.Key, data)
}

func marshalObject(object runtime.Object) ([]byte, error) {
	if custom, ok := object.(*unstructured.Unstructured); ok {
		return custom.MarshalJSON()
	}
	kinds, _, err := scheme.Scheme.ObjectKinds(object)
	if err != nil {
		return nil, err
	}
	object.GetObjectKind().SetGroupVersionKind(kinds[0])
	return runtime.Encode(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), object)
}
