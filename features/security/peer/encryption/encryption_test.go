package encryption

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

const secretKey = "/registry/secrets/default/a"

var sampleKeys = []string{secretKey, "/registry/secrets/default/b", "/tripod/applications/shop", "/tripod/peer-tokens/abcdef"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is a store with a sealed document. Each Manager on it stands for a newly started leader.
type cluster struct {
	*testing.T
	store    *store.Store
	local    *store.Local
	dir      pki.Dir
	hardened bool
}

func newCluster(t *testing.T, hardened bool) *cluster {
	c := &cluster{T: t, store: store.New(store.Options{}), dir: pki.Dir(t.TempDir()), hardened: hardened}
	c.local = store.NewLocal(c.store)
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(c.dir))
	must(t, c.rotator(c.local).Settle(t.Context(), false))
	c.sync()
	for _, key := range sampleKeys {
		c.put(c.manager().Keyring, key, "plain "+key)
	}
	return c
}

func (c *cluster) rotator(p store.Proposer) *authorities.CARotator {
	return authorities.New(authorities.Config{
		Store: c.store, Proposer: p, Dir: c.dir, Cluster: peer.DefaultCluster(), Log: slog.New(slog.DiscardHandler),
		Encryption: func() []byte { return nil }, Leading: func() bool { return true },
		Members: func() map[string]string { return nil }, Adopted: func() error { return nil },
	})
}

// hookedProposer calls before ahead of each write, which fails if before does.
type hookedProposer struct {
	store.Proposer
	before func() error
}

func (p hookedProposer) Propose(ctx context.Context, r *pb.InternalRaftRequest) (store.Result, error) {
	if err := p.before(); err != nil {
		return store.Result{}, err
	}
	return p.Proposer.Propose(ctx, r)
}

func (c *cluster) managerWithHook(before func() error) *Manager {
	p := hookedProposer{c.local, before}
	return &Manager{
		Keyring:        &Keyring{Proposer: p, Store: c.store, PKI: c.dir, Required: func() bool { return c.hardened }},
		ChangeDocument: c.rotator(p).Change, Leading: func() bool { return true }, Quota: 1 << 30, Log: slog.New(slog.DiscardHandler),
	}
}

func (c *cluster) manager() *Manager { return c.managerWithHook(func() error { return nil }) }

func (c *cluster) sync() {
	c.Helper()
	must(c.T, c.manager().sync(c.Context(), &syncState{}))
}

func (c *cluster) rotate(wantStarted bool) {
	c.Helper()
	if started, err := c.manager().Rotate(c.Context()); err != nil || started != wantStarted {
		c.Fatalf("Rotate: got %v, %v, want %v", started, err, wantStarted)
	}
}

func (c *cluster) propose(p store.Proposer, r *pb.InternalRaftRequest) store.Result {
	c.Helper()
	result, err := p.Propose(c.Context(), r)
	must(c.T, errors.Join(err, result.Err))
	return result
}

func (c *cluster) compact(revision int64) {
	c.Helper()
	c.propose(c.local, &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: revision}})
}

func putRequest(key string, value []byte) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: value}}}}}}
}

func (c *cluster) put(k *Keyring, key, plain string) {
	c.Helper()
	stored, err := k.Encrypt(key, []byte(plain))
	must(c.T, err)
	c.propose(k, putRequest(key, stored))
}

func (c *cluster) stored(key string) []byte {
	c.Helper()
	found, err := c.store.Range(&pb.RangeRequest{Key: []byte(key)})
	must(c.T, err)
	return found.Kvs[0].Value
}

// expect checks the status, and that a newly started peer can read every revision in the history.
func (c *cluster) expect(keys, pending int) {
	c.Helper()
	m := c.manager()
	if s := m.Status(); len(s.Keys) != keys || s.Pending != pending || s.Problem != "" {
		c.Fatalf("got %+v, want %d keys, %d pending values and no problem", s, keys, pending)
	}
	for revision := max(c.store.CompactRevision(), 1); revision <= c.store.Revision(); revision++ {
		values, err := ProtectedValues(c.store, revision)
		must(c.T, err)
		for _, kv := range values {
			if got, err := m.Keyring.Decrypt(string(kv.Key), kv.Value); err != nil || string(got) != "plain "+string(kv.Key) {
				c.Fatalf("%s at revision %d: got %q, %v, want its plain text", kv.Key, revision, got, err)
			}
		}
	}
}

func (c *cluster) expectSealedKeys(want bool) {
	c.Helper()
	if document, err := seal.OpenAsPeer(c.dir, c.stored(seal.Key)); err != nil || (len(document.SecretKeys) > 0) != want {
		c.Fatalf("sealed document: got %d keys, %v, want keys: %t", len(document.SecretKeys), err, want)
	}
}

func TestHarden_EncryptsExistingValues(t *testing.T) {
	c := newCluster(t, false)
	c.sync()
	c.expect(0, 0)
	c.expectSealedKeys(false)
	if got := c.manager().Status().Counts.Unencrypted; got != len(sampleKeys) {
		t.Fatalf("before hardening: got %d unencrypted values, want all", got)
	}
	if _, err := c.manager().Rotate(t.Context()); err == nil || !strings.Contains(err.Error(), "controld harden") {
		t.Errorf("Rotate before hardening: got %v, want a hint at controld harden", err)
	}
	c.hardened = true
	if _, err := c.manager().Keyring.Encrypt(secretKey, []byte("plain")); !errors.Is(err, errNoKey) {
		t.Errorf("Encrypt before the key exists: got %v, want %v", err, errNoKey)
	}
	c.sync()
	c.hardened = false // a peer that has not restarted yet
	c.put(c.manager().Keyring, secretKey, "plain "+secretKey)
	c.expect(1, 0)
	c.expectSealedKeys(true)
	for _, key := range sampleKeys {
		if got := c.stored(key); bytes.Contains(got, []byte("plain")) {
			t.Errorf("%s: got %q, want ciphertext", key, got)
		}
	}
}

func TestRotate_KeepsOldKeyWhileHistoryNeedsIt(t *testing.T) {
	c := newCluster(t, true)
	running, queuedEvent := c.manager().Keyring, c.stored(secretKey)
	_, err := running.load()
	must(t, err)
	c.rotate(true)
	c.rotate(false)
	c.expect(2, len(sampleKeys))
	c.sync()
	for revision := int64(1); revision < c.store.Revision(); revision++ {
		c.compact(revision)
		c.sync()
		c.expect(2, 0)
	}
	c.compact(c.store.Revision())
	c.sync()
	c.expect(1, 0)
	for _, stored := range [][]byte{c.stored(secretKey), queuedEvent} {
		_, err := running.Decrypt(secretKey, stored)
		must(t, err)
	}
}

func TestRotate_ResumesAfterCrash(t *testing.T) {
	for completed := range len(sampleKeys) {
		t.Run(fmt.Sprint(completed), func(t *testing.T) {
			c := newCluster(t, true)
			c.rotate(true)
			var writes atomic.Int64
			crashing := c.managerWithHook(func() error {
				if writes.Add(1) > int64(completed) {
					return store.ErrUnknownOutcome
				}
				return nil
			})
			if err := crashing.sync(t.Context(), &syncState{}); !errors.Is(err, store.ErrUnknownOutcome) {
				t.Fatalf("got %v, want the injected failure", err)
			}
			c.compact(c.store.Revision())
			c.sync()
			c.expect(2, 0)
			c.compact(c.store.Revision())
			c.sync()
			c.expect(1, 0)
		})
	}
}

func TestPropose_WriteDelayedPastWholeRotation(t *testing.T) {
	c := newCluster(t, true)
	var delayed atomic.Bool
	lagging := c.managerWithHook(func() error {
		if !delayed.Swap(true) {
			c.rotate(true)
			c.sync()
			c.compact(c.store.Revision())
			c.sync()
		}
		return nil
	})
	c.put(lagging.Keyring, secretKey+"2", "plain "+secretKey+"2")
	c.expect(1, 0)
	if got, want := seal.SecretKeyName(c.stored(secretKey+"2")), c.manager().Status().Keys[0].Name; got != want {
		t.Errorf("got key %q, want %q", got, want)
	}
}

func TestPropose_ReturnsCallersConflict(t *testing.T) {
	c := newCluster(t, true)
	r := putRequest(secretKey, []byte("other"))
	r.Txn.Compare = []*pb.Compare{unchangedSince([]byte(secretKey), 0)}
	r.Txn.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(secretKey)}}}}
	got := c.propose(c.manager().Keyring, r).Response.(*pb.TxnResponse)
	if got.Succeeded || len(got.Responses) != 1 || string(got.Responses[0].GetResponseRange().Kvs[0].Key) != secretKey {
		t.Errorf("got %v, want a failure with only the current Secret", got)
	}
}

func TestRewrite_KeepsConcurrentUpdate(t *testing.T) {
	c := newCluster(t, true)
	c.rotate(true)
	values, err := ProtectedValues(c.store, 0)
	must(t, err)
	m := c.manager()
	c.put(m.Keyring, secretKey, "newer")
	must(t, m.rewriteValue(t.Context(), values[0]))
	if got, err := m.Keyring.Decrypt(secretKey, c.stored(secretKey)); err != nil || string(got) != "newer" {
		t.Errorf("got %q, %v, want the client's update", got, err)
	}
}

func TestRewrite_SkipsOperatorAndDamagedValues(t *testing.T) {
	c := newCluster(t, true)
	const operators = "k8s:enc:aesgcm:v1:tripod-production-key-1:bytes"
	c.propose(c.local, putRequest(secretKey+"-moved", c.stored(secretKey)))
	c.propose(c.manager().Keyring, putRequest(secretKey, []byte(operators)))
	c.rotate(true)
	c.sync()
	c.compact(c.store.Revision())
	c.sync()
	s := c.manager().Status()
	if s.Pending != 0 || len(s.Keys) != 2 || !strings.Contains(s.Problem, secretKey+"-moved") {
		t.Errorf("got %+v, want the old key kept and only the damaged value reported", s)
	}
	if got := string(c.stored(secretKey)); got != operators || s.Counts.ByProvider["aesgcm"] != 1 {
		t.Errorf("got %q and %+v, want the operator's value unchanged and counted", got, s.Counts)
	}
}

func TestRewrite_PausesNearQuota(t *testing.T) {
	c := newCluster(t, true)
	c.rotate(true)
	m := c.manager()
	m.Quota = c.store.Size()
	if err := m.sync(t.Context(), &syncState{}); !errors.Is(err, errStoreNearlyFull) || m.Status().Problem == "" {
		t.Errorf("got %v and %+v, want a reported pause", err, m.Status())
	}
	c.expect(2, len(sampleKeys))
}

func TestKeys_SurviveCARetirementAndDeletedDocument(t *testing.T) {
	c := newCluster(t, true)
	must(t, c.rotator(c.local).Change(t.Context(), authorities.Rotation))
	must(t, c.rotator(c.local).Change(t.Context(), authorities.Retirement))
	c.sync()
	c.expect(1, 0)
	c.propose(c.local, &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte(seal.Key)}})
	c.sync()
	c.expect(2, 0)
}

func TestRotate_DamagedValueDoesNotBlockNextRotation(t *testing.T) {
	c := newCluster(t, true)
	c.propose(c.local, putRequest(secretKey+"-moved", c.stored(secretKey)))
	c.rotate(true)
	c.sync()
	c.rotate(true)
}

func TestRecoveryKey_SurvivesDeletedDocument(t *testing.T) {
	c := newCluster(t, true)
	secret, public, err := seal.NewRecoveryKey()
	must(t, err)
	must(t, c.rotator(c.local).SetRecovery(t.Context(), seal.RecoveryRecipient{Public: public}))
	c.sync()
	c.propose(c.local, &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte(seal.Key)}})
	c.sync()
	key, err := seal.ParseRecoveryKey(secret)
	must(t, err)
	if _, err := seal.Open(c.stored(seal.Key), key); err != nil {
		t.Errorf("got %v, want the recovery key to open the new document", err)
	}
}
