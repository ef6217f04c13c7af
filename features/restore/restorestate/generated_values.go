package restorestate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
	"github.com/tripod-cluster/tripod/store"
)

// errDamagedObject replaces decoding errors, which may quote a Secret.
var errDamagedObject = errors.New("the object is damaged")

// KeepGeneratedValues copies the passwords and keys that charts have added to Secrets and ConfigMaps since the snapshot,
// because the data on the volumes may depend on them. rolledBack names the fields that have another value in the
// snapshot, and return to it. It continues after errors.
func KeepGeneratedValues(ctx context.Context, restored, replaced *store.Store, keys Keyring) (kept, rolledBack []string, err error) {
	c := &storageCodec{transformers: keys.Active.transformers}
	if !c.sameCluster(ctx, restored, replaced) {
		return nil, nil, nil
	}
	keep := func(kv *mvccpb.KeyValue) error {
		plain, err := keys.decrypt(ctx, kv)
		if err != nil || !bytes.Contains(plain, []byte(applications.Annotation)) {
			return err
		}
		latest, err := decodeBuiltInObject(plain)
		if err != nil || !generatedvalues.IsMarked(latest) || latest.GetDeletionTimestamp() != nil {
			return err
		}
		name := fmt.Sprintf("%s %s/%s", latest.GetKind(), latest.GetNamespace(), latest.GetName())
		if old := getKey(restored, string(kv.Key)); old != nil {
			copied, conflicts, err := keys.mergeGeneratedValues(ctx, restored, old, latest)
			if len(copied) > 0 && err == nil {
				kept = append(kept, name+": "+strings.Join(copied, ", "))
			}
			if len(conflicts) > 0 {
				rolledBack = append(rolledBack, name+": "+strings.Join(conflicts, ", "))
			}
			return err
		}
		if !hasKey(restored, namespacePrefix+latest.GetNamespace()) {
			if exists, err := c.keepNamespace(ctx, restored, replaced, latest.GetNamespace()); err != nil || !exists {
				return err
			}
			name += ", with its namespace"
		}
		if err := keys.put(ctx, restored, kv, plain); err != nil {
			return err
		}
		kept = append(kept, name)
		return nil
	}
	err = errors.Join(forEachKey(replaced, "/registry/secrets/", keep), forEachKey(replaced, "/registry/configmaps/", keep))
	return kept, rolledBack, err
}

// mergeGeneratedValues applies generatedvalues.Merge to a stored object.
func (k Keyring) mergeGeneratedValues(ctx context.Context, s *store.Store, kv *mvccpb.KeyValue, latest *unstructured.Unstructured) (copied, conflicts []string, err error) {
	plain, err := k.decrypt(ctx, kv)
	if err != nil {
		return nil, nil, err
	}
	old, err := decodeBuiltInObject(plain)
	if err != nil {
		return nil, nil, err
	}
	if copied, conflicts, err = generatedvalues.Merge(old, latest); err != nil || len(copied) == 0 {
		return nil, conflicts, err
	}
	merged, err := scheme.Scheme.New(old.GroupVersionKind())
	if err != nil || runtime.DefaultUnstructuredConverter.FromUnstructured(old.Object, merged) != nil {
		return nil, conflicts, errDamagedObject
	}
	if plain, err = marshalObject(merged); err != nil {
		return nil, conflicts, err
	}
	return copied, conflicts, k.put(ctx, s, kv, plain)
}

func decodeBuiltInObject(plain []byte) (*unstructured.Unstructured, error) {
	typed, kind, err := scheme.Codecs.UniversalDeserializer().Decode(plain, nil, nil)
	if err != nil {
		return nil, errDamagedObject
	}
	object := &unstructured.Unstructured{}
	if object.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(typed); err != nil {
		return nil, errDamagedObject
	}
	object.SetGroupVersionKind(*kind)
	return object, nil
}
