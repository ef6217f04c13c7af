package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

const (
	volumePrefix = "/registry/persistentvolumes/"
	// maxStoredBytes bounds the memory of the command, which shares its host with a peer.
	maxStoredBytes = 256 << 20
)

// Decrypt returns the plaintext of a value that is encrypted at rest.
type Decrypt = func(key string, stored []byte) ([]byte, error)

// Source describes a snapshot file and how to decrypt it.
type Source struct {
	Path          string
	SkipHashCheck bool
	Unwrap        etcddb.Unwrap // nil for a plain file
	// DocumentKey is the store key of the sealed document. NewDecrypt receives its value, or nil if there is none.
	DocumentKey string
	NewDecrypt  func(document []byte) Decrypt
	// DiscardSecrets accepts Secrets that cannot be decrypted. Compare reports them as Unknown.
	DiscardSecrets bool
}

// CheckName returns an error if no namespace can have the name.
func CheckName(namespace string) error {
	if len(validation.IsDNS1123Label(namespace)) > 0 {
		return fmt.Errorf("%q is not a valid namespace name: give one name with --namespace", namespace)
	}
	return nil
}

// ReadSnapshot verifies a snapshot file and returns the state of one namespace in it.
func ReadSnapshot(ctx context.Context, source Source, namespace string) (*State, error) {
	var enforcement podsecurity.Enforcement
	values, err := source.scan(ctx, namespace, &enforcement)
	if err != nil {
		return nil, err
	}
	if values["/registry/namespaces/"+namespace] == nil {
		return nil, fmt.Errorf("the snapshot has no namespace %s: check the name, or choose another from `controld snapshot list` or `controld backup list`; "+
			"if it is newer than those, `controld volume trash` lists the volumes that `controld volume undelete` can bring back", namespace)
	}
	decrypt := source.NewDecrypt(values[source.DocumentKey])
	state := newState(namespace)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !isInNamespace(key, namespace) {
			continue
		}
		o, err := decode(key, values[key], decrypt)
		if name, isSecret := strings.CutPrefix(key, "/registry/secrets/"+namespace+"/"); err != nil && isSecret {
			if !source.DiscardSecrets {
				return nil, fmt.Errorf("%w; if that key is lost, --discard-unreadable-secrets leaves such Secrets out", err)
			}
			state.unreadable[Ref{kindSecret, name}] = "it cannot be decrypted"
			continue
		}
		if err != nil {
			return nil, err
		}
		state.objects[refOf(o)] = o
	}
	state.dropGenerated()
	if !enforcement.IsOn() {
		state.exemptSavedNamespace()
	}
	for _, name := range state.volumeNames() {
		stored := values[volumePrefix+name]
		if stored == nil {
			continue
		}
		o, err := decode(volumePrefix+name, stored, decrypt)
		if err == nil {
			state.volumes[name], err = asVolume(o)
		}
		if err != nil {
			return nil, err
		}
	}
	return state, state.decodeRecords(values, decrypt, source.DiscardSecrets)
}

// Namespaces returns the sorted names of the namespaces in the snapshot.
func (s Source) Namespaces(ctx context.Context) ([]string, error) {
	names := map[string]bool{}
	_, err := etcddb.Scan(s.Path, etcddb.Options{SkipHashCheck: s.SkipHashCheck, Unwrap: s.Unwrap}, func(kv *mvccpb.KeyValue) error {
		if name, found := strings.CutPrefix(string(kv.Key), "/registry/namespaces/"); found {
			if names[name] = true; kv.Version == 0 {
				delete(names, name)
			}
		}
		return ctx.Err()
	})
	return slices.Sorted(maps.Keys(names)), cmp.Or(ctx.Err(), err)
}

// scan returns the latest values of the namespace's objects and import records, the PersistentVolumes and the sealed document.
// It shows all keys to enforcement.
func (s Source) scan(ctx context.Context, namespace string, enforcement *podsecurity.Enforcement) (map[string][]byte, error) {
	values, size := map[string][]byte{}, 0
	tooLarge := fmt.Errorf("namespace %s and the PersistentVolumes take more than %d MiB in the snapshot: restore the snapshot on a spare host with --alone, and copy the objects from there", namespace, maxStoredBytes>>20)
	_, err := etcddb.Scan(s.Path, etcddb.Options{SkipHashCheck: s.SkipHashCheck, Unwrap: s.Unwrap}, func(kv *mvccpb.KeyValue) error {
		enforcement.Observe(kv)
		key := string(kv.Key)
		if key != s.DocumentKey && !strings.HasPrefix(key, volumePrefix) && !isInNamespace(key, namespace) && !isRecordKey(key, namespace) {
			return ctx.Err()
		}
		if size += len(kv.Value) - len(values[key]); size > maxStoredBytes {
			return tooLarge
		}
		if kv.Version == 0 {
			delete(values, key)
		} else {
			values[key] = bytes.Clone(kv.Value)
		}
		return nil
	})
	// Scan reports any error of its callback as damage to the file.
	switch {
	case size > maxStoredBytes:
		return nil, tooLarge
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return values, err
}

// isInNamespace reports whether a store key holds the Namespace or one of its objects other than an Event. Keys have the
// form /registry/[GROUP/]RESOURCE/[NAMESPACE/]NAME. Services and Endpoints have "services" in place of the group.
func isInNamespace(key, namespace string) bool {
	rest, isObject := strings.CutPrefix(key, "/registry/")
	first, rest, _ := strings.Cut(rest, "/")
	switch {
	case !isObject, first == "events":
		return false
	case first == "namespaces":
		return rest == namespace
	case first == "services", strings.Contains(first, "."):
		_, rest, _ = strings.Cut(rest, "/")
	}
	owner, _, namespaced := strings.Cut(rest, "/")
	return namespaced && owner == namespace
}

// decode converts a stored value: JSON for a custom resource, and protobuf for a built-in one.
func decode(key string, stored []byte, decrypt Decrypt) (*object, error) {
	var err error
	if bytes.HasPrefix(stored, []byte("k8s:enc:")) {
		if stored, err = decrypt(key, stored); err != nil {
			return nil, fmt.Errorf("cannot decrypt %q: %w: pass the recovery key from the time of the snapshot with --recovery-key FILE", key, err)
		}
	}
	// The decoders' errors are not passed on, because they may quote the value.
	undecodable := fmt.Errorf("cannot decode %q in the snapshot: use the release of controld that took the snapshot, or a later one", key)
	o := &object{}
	if bytes.HasPrefix(stored, []byte("{")) {
		if o.UnmarshalJSON(stored) != nil {
			return nil, undecodable
		}
		return o, nil
	}
	typed, kind, err := scheme.Codecs.UniversalDeserializer().Decode(stored, nil, nil)
	if err != nil {
		return nil, undecodable
	}
	if o.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(typed); err != nil {
		return nil, errors.Join(undecodable, err)
	}
	o.SetGroupVersionKind(*kind)
	return o, nil
}

func asVolume(o *object) (*corev1.PersistentVolume, error) {
	volume := &corev1.PersistentVolume{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, volume); err != nil {
		return nil, fmt.Errorf("decode PersistentVolume %s: %w", o.GetName(), err)
	}
	return volume, nil
}
