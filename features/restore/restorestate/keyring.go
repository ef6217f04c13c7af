package restorestate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/store"
)

var errNoKey = errors.New("no available key decrypts it")

// OperatorKeys is a loaded EncryptionConfiguration. The zero value encrypts nothing.
type OperatorKeys struct {
	// Path names a copy of the configuration in this process's memory.
	Path         string
	transformers encryptionconfig.StaticTransformers
}

// LoadOperatorKeys loads a configuration, which may be empty. The result is valid until ctx ends.
func LoadOperatorKeys(ctx context.Context, config []byte) (OperatorKeys, error) {
	if len(config) == 0 {
		return OperatorKeys{}, nil
	}
	// Kubernetes loads the configuration only from a path, and a preview must not write keys to the disk.
	fd, err := unix.MemfdCreate("encryption", unix.MFD_CLOEXEC)
	if err != nil {
		return OperatorKeys{}, fmt.Errorf("create an in-memory file: %w", err)
	}
	file := os.NewFile(uintptr(fd), fmt.Sprintf("/proc/self/fd/%d", fd))
	context.AfterFunc(ctx, func() { _ = file.Close() })
	if _, err := file.Write(config); err != nil {
		return OperatorKeys{}, err
	}
	loaded, err := encryptionconfig.LoadEncryptionConfig(ctx, file.Name(), false, "")
	if err != nil { // not wrapped: it may quote keys
		return OperatorKeys{}, errors.New("it is not a valid EncryptionConfiguration")
	}
	return OperatorKeys{Path: file.Name(), transformers: loaded.Transformers}, nil
}

// decrypt tries every rule, because a store key does not tell the API group of a built-in resource.
func (k OperatorKeys) decrypt(ctx context.Context, kv *mvccpb.KeyValue) ([]byte, error) {
	for _, transformer := range k.transformers {
		if plain, _, err := transformer.TransformFromStorage(ctx, kv.Value, value.DefaultContext(kv.Key)); err == nil {
			if _, isObject := resourceOf(kv.Key, plain); isObject { // aescbc does not always notice a wrong key.
				return plain, nil
			}
		}
	}
	return nil, errNoKey
}

// Keyring has the encryption keys that are available to a restore.
type Keyring struct {
	// Cluster has the restored cluster's own keys, and Active the operator's configuration that it will run with.
	Cluster seal.SecretKeys
	Active  OperatorKeys
	// Replaced has the replaced cluster's own keys, and Snapshot the operator's configuration in the snapshot. They only
	// decrypt.
	Replaced seal.SecretKeys
	Snapshot OperatorKeys
}

func (k Keyring) decrypt(ctx context.Context, kv *mvccpb.KeyValue) ([]byte, error) {
	switch name := seal.SecretKeyName(kv.Value); {
	case !isEncrypted(kv):
		return kv.Value, nil
	case k.Replaced.Has(name):
		return k.Replaced.Decrypt(string(kv.Key), kv.Value)
	case name != "":
		return k.Cluster.Decrypt(string(kv.Key), kv.Value)
	}
	if plain, err := k.Active.decrypt(ctx, kv); err == nil {
		return plain, nil
	}
	return k.Snapshot.decrypt(ctx, kv)
}

// sameValue also compares the plaintexts, because a key rotation rewrites every encrypted value. other may be nil.
func (k Keyring) sameValue(ctx context.Context, kv, other *mvccpb.KeyValue) bool {
	if other == nil || bytes.Equal(kv.Value, other.Value) {
		return other != nil
	}
	plain, err := k.decrypt(ctx, kv)
	otherPlain, otherErr := k.decrypt(ctx, other)
	return err == nil && otherErr == nil && bytes.Equal(plain, otherPlain)
}

// put stores plain in place of kv, encrypted as the restored cluster would do it.
func (k Keyring) put(ctx context.Context, s *store.Store, kv *mvccpb.KeyValue, plain []byte) (err error) {
	stored := plain
	if resource, isObject := resourceOf(kv.Key, plain); isObject {
		if stored, err = k.Active.transformers.TransformerForResource(resource).TransformToStorage(ctx, plain, value.DefaultContext(kv.Key)); err != nil {
			return err
		}
	}
	if bytes.Equal(stored, plain) && len(k.Cluster) > 0 && security.RequiresEncryption(kv.Key) {
		if stored, err = k.Cluster[0].Encrypt(string(kv.Key), plain); err != nil {
			return err
		}
	}
	return s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: bytes.Clone(kv.Key), Value: bytes.Clone(stored), Lease: kv.Lease}}).Err
}

// putObject stores an object under key, encrypted as the restored cluster would do it.
func (k Keyring) putObject(ctx context.Context, s *store.Store, key string, object runtime.Object) error {
	plain, err := marshalObject(object)
	if err != nil {
		return err
	}
	return k.put(ctx, s, &mvccpb.KeyValue{Key: []byte(key)}, plain)
}

// MakeReadable ensures that the restored cluster can read every value in s. It rewrites the values that the active
// configuration cannot read. It deletes those that no key decrypts, and returns the store keys of those that matter.
func (k Keyring) MakeReadable(ctx context.Context, s *store.Store) (rewritten int, deleted []string, err error) {
	check := func(kv *mvccpb.KeyValue) error {
		if !isEncrypted(kv) && len(k.Active.transformers) == 0 {
			return nil
		}
		plain, err := k.decrypt(ctx, kv)
		if err != nil {
			deleted = append(deleted, string(kv.Key))
			return deleteKey(s, kv.Key)
		}
		resource, isObject := resourceOf(kv.Key, plain)
		if !isObject || seal.SecretKeyName(kv.Value) != "" {
			return nil
		}
		read, _, err := k.Active.transformers.TransformerForResource(resource).TransformFromStorage(ctx, kv.Value, value.DefaultContext(kv.Key))
		if err == nil && bytes.Equal(read, plain) {
			return nil
		}
		rewritten++
		return k.put(ctx, s, kv, plain)
	}
	err = errors.Join(forEachKey(s, "/registry/", check), forEachKey(s, "/tripod/", check), ctx.Err())
	if err == nil && rewritten+len(deleted) > 0 {
		err = s.Rebase(0, true) // The history is not readable.
	}
	// A key rotation by a release without Ceph skips the record that a disconnect leaves.
	if i := slices.Index(deleted, cephConnectionKey); i >= 0 && !k.mayHaveCephVolumes(ctx, s) {
		deleted = slices.Delete(deleted, i, i+1)
	}
	return rewritten, deleted, err
}

// internalResources has the API server's own records, whose resource does not follow from their kind.
var internalResources = map[string]string{
	"/registry/masterleases/": "apiServerIPInfo", "/registry/peerserverleases/": "apiServerIPInfo",
	"/registry/ranges/serviceips": "serviceipallocations", "/registry/ranges/secondaryserviceips": "serviceipallocations",
	"/registry/ranges/servicenodeports": "servicenodeportallocations",
}

// resourceOf returns the resource by which the API server selects the encryption of an object.
func resourceOf(key, plain []byte) (_ schema.GroupResource, isObject bool) {
	var envelope runtime.Unknown
	var err error
	if data, isProtobuf := bytes.CutPrefix(plain, protobufMagic); isProtobuf {
		err = envelope.Unmarshal(data)
	} else {
		err = json.Unmarshal(plain, &envelope.TypeMeta)
	}
	path, inRegistry := strings.CutPrefix(string(key), "/registry/")
	if err != nil || envelope.Kind == "" || !inRegistry {
		return schema.GroupResource{}, false
	}
	for prefix, resource := range internalResources {
		if strings.HasPrefix(string(key), prefix) {
			return schema.GroupResource{Resource: resource}, true
		}
	}
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(envelope.APIVersion, envelope.Kind))
	if rest, isCustom := strings.CutPrefix(path, resource.Group+"/"); isCustom {
		resource.Resource, _, _ = strings.Cut(rest, "/")
	}
	return resource.GroupResource(), true
}
