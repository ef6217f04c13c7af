// Package secretstore keeps encrypted JSON records in the replicated store, where the Kubernetes API cannot reach them.
package secretstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// Keyring encrypts values with the cluster's key. Its Proposer keeps a write from racing with a key rotation.
type Keyring interface {
	store.Proposer
	Encrypt(storeKey string, plain []byte) ([]byte, error)
	Decrypt(storeKey string, stored []byte) ([]byte, error)
}

// Store reads from the local replica and writes through Raft. A key rotation changes the revision of every record. All
// fields are required.
type Store struct {
	// Records gives access to the same store without encryption.
	Records records.Store
	Keyring Keyring
	// Active returns the security settings that this process runs with.
	Active func() security.Settings
}

// Settings returns the cluster's security settings in the local replica, even if this peer has not restarted with them
// yet. That makes all peers start to use the Store at the same revision.
func (s *Store) Settings() (security.Settings, error) {
	var stored security.Settings
	if _, err := s.Records.Get(security.Key, &stored); err != nil || stored.Hardened() {
		return stored, err
	}
	return s.Active(), nil
}

// Get decodes a record into v and returns its version. If the record does not exist, the revision is 0.
func (s *Store) Get(key string, v any) (records.Version, error) {
	r, err := s.Records.Local.Range(&pb.RangeRequest{Key: []byte(key)})
	if err != nil || len(r.Kvs) == 0 {
		return records.Version{Key: key}, err
	}
	return records.Version{Key: key, Revision: r.Kvs[0].ModRevision}, s.decode(key, r.Kvs[0].Value, v)
}

// List returns the records under a prefix that ends with a slash, all from one revision of the store. If some cannot
// be read, it returns the others together with an error.
func List[T any](s *Store, prefix string) (map[records.Version]T, error) {
	r, err := s.Records.Local.Range(&pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(strings.TrimSuffix(prefix, "/") + "0")})
	if err != nil {
		return nil, err
	}
	all := make(map[records.Version]T, len(r.Kvs))
	for _, kv := range r.Kvs {
		var v T
		if decodeErr := s.decode(string(kv.Key), kv.Value, &v); decodeErr != nil {
			err = errors.Join(err, decodeErr)
			continue
		}
		all[records.Version{Key: string(kv.Key), Revision: kv.ModRevision}] = v
	}
	return all, err
}

func (s *Store) decode(key string, stored []byte, v any) error {
	plain, err := s.Keyring.Decrypt(key, stored)
	if err != nil {
		return fmt.Errorf("decrypt %s: %w", key, err)
	}
	if json.Unmarshal(plain, v) != nil { // The JSON error could quote a secret.
		return fmt.Errorf("%s in the store is damaged", key)
	}
	return nil
}

// Write atomically sets all values, and returns their new revision. A nil value deletes its key. It returns
// records.ErrChanged unless the guarded keys still have the given versions.
func (s *Store) Write(ctx context.Context, values map[string]any, guards ...records.Version) (int64, error) {
	txn := &pb.TxnRequest{}
	for _, g := range guards {
		txn.Compare = append(txn.Compare, &pb.Compare{Key: []byte(g.Key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: g.Revision}})
	}
	for key, v := range values {
		op, err := s.operation(key, v)
		if err != nil {
			return 0, fmt.Errorf("encrypt %s: %w", key, err)
		}
		txn.Success = append(txn.Success, op)
	}
	result, err := s.Keyring.Propose(ctx, &pb.InternalRaftRequest{Txn: txn})
	if err = errors.Join(err, result.Err); err != nil {
		return 0, fmt.Errorf("write to the store: %w: see `controld status`", err)
	}
	response, ok := result.Response.(*pb.TxnResponse)
	if !ok || !response.Succeeded {
		return 0, records.ErrChanged
	}
	return response.GetHeader().GetRevision(), nil
}

func (s *Store) operation(key string, v any) (*pb.RequestOp, error) {
	if v == nil {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key)}}}, nil
	}
	plain, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	stored, err := s.Keyring.Encrypt(key, plain)
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: stored}}}, err
}
