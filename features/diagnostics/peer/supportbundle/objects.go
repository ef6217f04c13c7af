package supportbundle

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
)

const (
	pageSize = 200
	// maxFailingDecryptTime limits the time that failed decryptions may take for each encryption provider. While a KMS
	// plugin is down, every value waits for the plugin's timeout.
	maxFailingDecryptTime = 5 * time.Second
)

// RangeFunc reads keys from a store.
type RangeFunc func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)

// ObjectReader reads objects from a peer's store without the API server. It is not safe for concurrent use.
type ObjectReader struct {
	Range RangeFunc
	// Decrypt is called for each encrypted value, unless its provider has used up maxFailingDecryptTime.
	Decrypt func(key string, stored []byte) ([]byte, error)
	// MinRevision, if it is set, skips the values that were last written before it.
	MinRevision int64

	failures map[string]decryptFailures // by provider
}

// decryptFailures holds the total duration of a provider's failed decryptions, and the last error.
type decryptFailures struct {
	duration time.Duration
	err      error
}

// errStop ends an iteration, which then returns it.
var errStop = errors.New("the iteration was stopped")

// eachValue visits the decrypted values under a prefix that ends with a slash. It continues after a value that fails,
// and returns the first such error.
func (r *ObjectReader) eachValue(ctx context.Context, prefix string, visit func([]byte) error) (first error) {
	// The pages are ranges of keys. With a limit instead, the store would count all remaining keys for each page.
	keys, err := r.Range(ctx, &pb.RangeRequest{
		Key: []byte(prefix), RangeEnd: []byte(strings.TrimSuffix(prefix, "/") + "0"), MinModRevision: r.MinRevision, KeysOnly: true, Serializable: true,
	})
	if err != nil {
		return fmt.Errorf("read the store: %w", err)
	}
	for chunk := range slices.Chunk(keys.Kvs, pageSize) {
		if ctx.Err() != nil {
			break
		}
		end := append(bytes.Clone(chunk[len(chunk)-1].Key), 0)
		page, err := r.Range(ctx, &pb.RangeRequest{Key: chunk[0].Key, RangeEnd: end, MinModRevision: r.MinRevision, Serializable: true})
		if err != nil {
			return fmt.Errorf("read the store: %w", err)
		}
		for _, kv := range page.Kvs {
			plain, err := r.decrypt(string(kv.Key), kv.Value)
			if err == nil {
				err = visit(plain)
			}
			if errors.Is(err, errStop) {
				return err
			}
			if err != nil {
				first = cmp.Or(first, fmt.Errorf("read %s: %w", kv.Key, err))
			}
		}
	}
	return cmp.Or(ctx.Err(), first)
}

// eachObject is like eachValue for the objects under /registry/RESOURCE/. Custom resources are unstructured.
func (r *ObjectReader) eachObject(ctx context.Context, resource string, visit func(runtime.Object) error) error {
	return r.eachValue(ctx, "/registry/"+resource+"/", func(plain []byte) error {
		object, err := decodeObject(plain)
		if err != nil {
			return err
		}
		return visit(object)
	})
}

// Decode returns the object that is stored under a key.
func (r *ObjectReader) Decode(key string, stored []byte) (runtime.Object, error) {
	plain, err := r.decrypt(key, stored)
	if err != nil {
		return nil, err
	}
	return decodeObject(plain)
}

func decodeObject(plain []byte) (runtime.Object, error) {
	object, _, err := scheme.Codecs.UniversalDeserializer().Decode(plain, nil, nil)
	if runtime.IsNotRegisteredError(err) {
		object, _, err = unstructured.UnstructuredJSONScheme.Decode(plain, nil, nil)
	}
	if err != nil {
		return nil, errors.New("the object cannot be decoded") // The decoder's message can quote the object.
	}
	return object, nil
}

func (r *ObjectReader) decrypt(key string, stored []byte) ([]byte, error) {
	if !bytes.HasPrefix(stored, []byte("k8s:enc:")) {
		return stored, nil
	}
	fields := bytes.SplitN(stored, []byte(":"), 6) // The format is k8s:enc:TYPE:VERSION:NAME:DATA.
	provider := string(bytes.Join(fields[:len(fields)-1], []byte(":")))
	failed := r.failures[provider]
	if failed.duration >= maxFailingDecryptTime {
		return nil, failed.err
	}
	start := time.Now()
	plain, err := r.Decrypt(key, stored)
	if err != nil {
		if r.failures == nil {
			r.failures = map[string]decryptFailures{}
		}
		r.failures[provider] = decryptFailures{failed.duration + time.Since(start), err}
	}
	return plain, err
}

// Nodes returns the stored Nodes. If some cannot be read, it returns the others together with an error.
func (r *ObjectReader) Nodes(ctx context.Context) (nodes []*corev1.Node, err error) {
	err = r.eachObject(ctx, "minions", func(object runtime.Object) error {
		if node, ok := object.(*corev1.Node); ok {
			nodes = append(nodes, node)
		}
		return nil
	})
	return nodes, err
}
