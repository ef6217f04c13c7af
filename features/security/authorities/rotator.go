package authorities

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

const (
	// syncInterval is the time between reconciliations. Each one reads a few small files.
	syncInterval = 2 * time.Second
	// syncTimeout limits all steps of one reconciliation together.
	syncTimeout = 15 * time.Second
	// clockSettleTime is how long a peer must have been the leader before it trusts its clock to retire CAs.
	clockSettleTime = time.Hour
	// sealedDocumentBackupKey preserves a sealed document that this cluster could not decrypt and has overwritten. That happens
	// after a snapshot of another cluster is restored.
	sealedDocumentBackupKey = seal.Key + ".replaced"
)

// Config holds the dependencies of a CARotator. All fields except EncryptionToSeal, Serves, Nodes and Now are required.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Dir      pki.Dir
	Peer     string // this peer's ID
	Name     string
	Cluster  peer.Cluster
	// Encryption returns the active EncryptionConfiguration, or nil if there is none.
	Encryption func() []byte
	// EncryptionToSeal returns the active configuration, with the keys of the sealed one that stored values still need.
	EncryptionToSeal func(sealed, active []byte) ([]byte, error)
	Leading          func() bool
	// Serves reports whether the peer's API is ready, and thus serves the CIDRs in Cluster.
	Serves func() bool
	// Members returns the names of the cluster's peers by ID.
	Members func() map[string]string
	// Nodes maps each CA generation to the nodes that hold certificates issued by it.
	Nodes func(context.Context) (map[int][]string, error)
	// Adopted is called after the CAs in Dir have changed, to reissue the peer's own certificates.
	Adopted func() error
	Log     *slog.Logger
	Now     func() time.Time
}

// CARotator keeps one peer's CAs in sync with the cluster. On the leader it also rotates and retires them.
type CARotator struct {
	Config
	syncMu        sync.Mutex // serializes reconciliation
	networksGrown chan peer.Cluster

	mu             sync.Mutex
	cachedDocument *seal.Contents // the decrypted document at cachedRevision
	cachedRevision int64
}

// New returns a CARotator. Run starts it.
func New(c Config) *CARotator {
	if c.Now == nil {
		c.Now = time.Now
	}
	return &CARotator{Config: c, networksGrown: make(chan peer.Cluster)}
}

// Grown signals that the sealed document has addresses that Config.Cluster lacks. Each reconciliation offers the
// extended Cluster on the channel for as long as that is true.
func (k *CARotator) Grown() <-chan peer.Cluster { return k.networksGrown }

// Run reconciles the CAs periodically until ctx is cancelled.
func (k *CARotator) Run(ctx context.Context) error {
	t := time.NewTicker(syncInterval)
	defer t.Stop()
	var leaderSince time.Time // uses the monotonic clock; zero on a follower
	lastError := ""
	for {
		if !k.Leading() {
			leaderSince = time.Time{}
		} else if leaderSince.IsZero() {
			leaderSince = time.Now()
		}
		err := k.Settle(ctx, !leaderSince.IsZero() && time.Since(leaderSince) > clockSettleTime)
		switch {
		case err == nil:
			lastError = ""
		case ctx.Err() == nil && err.Error() != lastError:
			lastError = err.Error()
			k.Log.Warn("cannot sync the CAs; retrying", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
	}
}

// Settle reconciles until nothing is left to do. CAs are retired by age only if clockTrusted is set.
func (k *CARotator) Settle(ctx context.Context, clockTrusted bool) error {
	k.syncMu.Lock()
	defer k.syncMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	for {
		done, err := k.reconcileStep(ctx, clockTrusted)
		if done || err != nil {
			return err
		}
	}
}

// reconcileStep performs one step. done is true if there was nothing to do.
func (k *CARotator) reconcileStep(ctx context.Context, clockTrusted bool) (done bool, err error) {
	seen, rev, err := k.observeRotationState(ctx, false)
	if err != nil {
		return false, err
	}
	if seen.Patient = clockTrusted; clockTrusted {
		if _, gone := partitionCAsByUse(seen.Known, seen); len(gone) > 0 {
			k.addNodesByCAGeneration(ctx, &seen) // this lists all nodes, so do it only before a retirement
		}
	}
	s := Next(seen)
	switch {
	case s.Write != nil:
		if s.Rotate {
			if s.Write, err = Rotation(seen); err != nil {
				return false, err
			}
		}
		ok, err := k.writeSealedDocument(ctx, s.Write, rev)
		if ok {
			k.Log.Info(s.What)
		}
		return false, err
	case s.Adopt != nil:
		k.Log.Info(s.What)
		if _, err := k.Dir.Adopt(s.Adopt, k.Now()); err != nil {
			return false, err
		}
		return false, k.Adopted()
	}
	if seen.Document != nil {
		if c := k.Cluster.WithGrownNetworks(seen.Document.Cluster); c != k.Cluster {
			select {
			case k.networksGrown <- c:
			default:
			}
		}
	}
	return true, k.publishPeerReport(ctx, seen.Known)
}

// observeRotationState returns the current state and the revision of the document's last change. If nodes is set, it includes the
// nodes' certificates.
func (k *CARotator) observeRotationState(ctx context.Context, nodes bool) (Observation, int64, error) {
	s := Observation{Now: k.Now(), Leading: k.Leading(), Cluster: k.Cluster, Encryption: k.Encryption()}
	var err error
	if s.Known, err = k.Dir.Generations(); err != nil {
		return s, 0, err
	}
	var rev int64
	if s.Document, rev, err = k.readSealedDocument(s.Known); err != nil && (errors.Is(err, seal.ErrNewer) || !s.Leading) {
		return s, rev, err
	}
	if s.Document == nil {
		s.LastDocument = k.lastDocument()
	} else if s.Leading && k.EncryptionToSeal != nil {
		if s.Encryption, err = k.EncryptionToSeal(s.Document.Encryption, s.Encryption); err != nil {
			return s, rev, err
		}
	}
	rs, err := k.Reports()
	if err != nil {
		return s, rev, err
	}
	s.Behind = membersWithoutReport(k.Members(), rs)
	s.Users = peersByGeneration(rs)
	if nodes {
		k.addNodesByCAGeneration(ctx, &s)
	}
	return s, rev, nil
}

// lastDocument returns the document that this process decrypted last, or else the peer's local copy.
func (k *CARotator) lastDocument() seal.Contents {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cachedDocument != nil {
		return *k.cachedDocument
	}
	local, _ := seal.OpenLocalCopy(k.Dir) // Only a hardened peer has a copy.
	return local
}

// addNodesByCAGeneration adds to s.Users the nodes that hold certificates of each CA generation.
func (k *CARotator) addNodesByCAGeneration(ctx context.Context, s *Observation) {
	if k.Nodes == nil {
		return
	}
	var nodes map[int][]string
	nodes, s.Unasked = k.Nodes(ctx)
	for g, names := range nodes {
		s.Users[g] = append(s.Users[g], names...)
	}
}

// peersByGeneration maps each CA generation to the peers that hold certificates issued by it.
func peersByGeneration(rs []Report) map[int][]string {
	out := map[int][]string{}
	for _, r := range rs {
		generations := map[int]bool{}
		for _, c := range r.Certificates {
			generations[c.Generation] = true
		}
		for _, g := range slices.Sorted(maps.Keys(generations)) {
			out[g] = append(out[g], "peer "+r.Name)
		}
	}
	return out
}

func (k *CARotator) readStoreKey(key string) (*mvccpb.KeyValue, error) {
	r, err := k.Store.Range(&pb.RangeRequest{Key: []byte(key)})
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0], nil
}

// readSealedDocument returns the decrypted document, or nil if there is none, and the revision of its last change.
func (k *CARotator) readSealedDocument(known []pki.Generation) (*seal.Contents, int64, error) {
	kv, err := k.readStoreKey(seal.Key)
	if err != nil || kv == nil {
		return nil, 0, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cachedRevision == kv.ModRevision && k.cachedDocument != nil {
		return k.cachedDocument, k.cachedRevision, nil
	}
	bundles := make([]*pki.Bundle, 0, len(known))
	for i := range known {
		bundles = append(bundles, &known[i].Bundle)
	}
	c, err := seal.Open(kv.Value, seal.ClusterIdentity(bundles...))
	if err != nil {
		return nil, kv.ModRevision, err
	}
	k.cachedDocument, k.cachedRevision = &c, kv.ModRevision
	return k.cachedDocument, k.cachedRevision, nil
}

// writeSealedDocument replaces the document if it is still at revision rev. It returns false if another peer has changed it.
func (k *CARotator) writeSealedDocument(ctx context.Context, c *seal.Contents, rev int64) (bool, error) {
	b, err := seal.Seal(*c)
	if err != nil {
		return false, err
	}
	put := func(key string, value []byte) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: value}}}
	}
	t := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte(seal.Key), Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_ModRevision{ModRevision: rev}}},
		Success: []*pb.RequestOp{put(seal.Key, b)},
	}
	if rev != 0 {
		old, err := k.readStoreKey(seal.Key)
		if err != nil {
			return false, err
		}
		k.mu.Lock()
		undecryptable := k.cachedRevision != rev
		k.mu.Unlock()
		if old != nil && old.ModRevision == rev && undecryptable {
			t.Success = append(t.Success, put(sealedDocumentBackupKey, slices.Clone(old.Value)))
		}
	}
	res, err := k.Proposer.Propose(ctx, &pb.InternalRaftRequest{Txn: t})
	if err == nil {
		err = res.Err
	}
	if err != nil {
		return false, fmt.Errorf("store the sealed document: %w", err)
	}
	return res.Response.(*pb.TxnResponse).Succeeded, nil
}

// Change calls f with the current state and stores the document that f returns. It retries if another peer changes the
// document first.
func (k *CARotator) Change(ctx context.Context, f func(Observation) (*seal.Contents, error)) error {
	for {
		if err := k.Proposer.ReadIndex(ctx); err != nil {
			return fmt.Errorf("read the sealed document: %w", err)
		}
		if err := k.Settle(ctx, false); err != nil {
			return err
		}
		k.syncMu.Lock()
		seen, rev, err := k.observeRotationState(ctx, true)
		k.syncMu.Unlock()
		if err != nil {
			return err
		}
		if seen.Document == nil { // the leader is about to create it
			if !delay.Sleep(ctx, syncInterval/10) {
				return fmt.Errorf("the leader has not created the cluster's sealed document yet: %w", ctx.Err())
			}
			continue
		}
		c, err := f(seen)
		if err != nil || hostapi.IsDryRun(ctx) {
			return err
		}
		if ok, err := k.writeSealedDocument(ctx, c, rev); ok || err != nil {
			if err == nil {
				err = k.Settle(ctx, false)
			}
			return err
		}
	}
}

// SetRecovery replaces all recovery keys of the document with the given one.
func (k *CARotator) SetRecovery(ctx context.Context, key seal.RecoveryRecipient) error {
	return k.Change(ctx, func(s Observation) (*seal.Contents, error) {
		c := *s.Document
		c.SetRecovery(key)
		return &c, nil
	})
}

// Document returns the decrypted sealed document from the local store, or nil if there is none.
func (k *CARotator) Document() (*seal.Contents, error) {
	known, err := k.Dir.Generations()
	if err != nil {
		return nil, err
	}
	c, _, err := k.readSealedDocument(known)
	return c, err
}

// CheckAdopted returns an error while this peer's CA files differ from the CAs in the local store.
func (k *CARotator) CheckAdopted() error {
	k.syncMu.Lock() // An adoption writes several files.
	defer k.syncMu.Unlock()
	known, err := k.Dir.Generations()
	if err != nil {
		return err
	}
	doc, _, err := k.readSealedDocument(known)
	if doc != nil && !slices.EqualFunc(doc.Authorities, known, equalGenerations) {
		return errors.New("this peer has not adopted the cluster's CAs yet: see `controld certificates`")
	}
	return err
}
