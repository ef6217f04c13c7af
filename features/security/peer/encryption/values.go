package encryption

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/store"
)

// ProtectedValues returns the Secrets, application records and peer tokens at a revision, or now if revision is 0. The
// caller must not modify them.
func ProtectedValues(s *store.Store, revision int64) ([]*mvccpb.KeyValue, error) {
	var all []*mvccpb.KeyValue
	for _, prefix := range security.EncryptedPrefixes {
		found, err := s.Range(&pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(strings.TrimSuffix(prefix, "/") + "0"), Revision: revision})
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", prefix, err)
		}
		all = append(all, found.Kvs...)
	}
	return all, nil
}

// operatorProvider returns the provider in the operator's encryptionConfig that encrypted a value, or "" if none did.
func operatorProvider(stored []byte) string {
	rest, encrypted := bytes.CutPrefix(stored, []byte("k8s:enc:"))
	if !encrypted || seal.SecretKeyName(stored) != "" {
		return ""
	}
	provider, _, _ := bytes.Cut(rest, []byte(":"))
	return string(provider)
}

// needsRewrite reports whether a value should be encrypted with the first of keys, and is not.
func needsRewrite(stored []byte, keys seal.SecretKeys) bool {
	return len(keys) > 0 && seal.SecretKeyName(stored) != keys[0].Name && operatorProvider(stored) == ""
}

// Count classifies the current Secrets and application records by their stored bytes.
func Count(s *store.Store) (securityapi.SecretCounts, error) {
	values, err := ProtectedValues(s, 0)
	return countValues(values), err
}

func countValues(values []*mvccpb.KeyValue) securityapi.SecretCounts {
	counts := securityapi.SecretCounts{ByClusterKey: map[string]int{}, ByProvider: map[string]int{}, ByProviderKey: map[string]int{}}
	for _, kv := range values {
		if name := seal.SecretKeyName(kv.Value); name != "" {
			counts.ByClusterKey[name]++
		} else if provider := operatorProvider(kv.Value); provider != "" {
			counts.ByProvider[provider]++
			counts.ByProviderKey[operatorKeyName(kv.Value)]++
		} else {
			counts.Unencrypted++
		}
	}
	return counts
}

// keysInUse returns those of keys that encrypt a value at a revision, or now if revision is 0.
func keysInUse(s *store.Store, revision int64, keys seal.SecretKeys) (seal.SecretKeys, error) {
	values, err := ProtectedValues(s, revision)
	counts := countValues(values)
	return slices.DeleteFunc(slices.Clone(keys), func(k seal.SecretKey) bool { return counts.ByClusterKey[k.Name] == 0 }), err
}
