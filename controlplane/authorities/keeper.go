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

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/store"
)

const (
	// lookEvery is the time between two looks. One costs some reads of small files.
	lookEvery = 2 * time.Second
	// settleWithin is how long the store may take for all steps together.
	settleWithin = 15 * time.Second
	// patience is how long a peer leads before it retires authorities by the clock.
	patience = time.Hour
	// replaced is where a document is kept that this cluster cannot open, once it has one of
	// its own: a snapshot of another cluster was restored.
	replaced = seal.Key + ".replaced"
)

// Config is what a Keeper works with. All but Serves, Nodes and Now are required.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Dir      pki.Dir
	Peer     string // ID
	Name     string
	Cluster  peer.Cluster
	// Encryption returns the EncryptionConfiguration that is in force; nil for none.
	Encryption func() []byte
	Leading    func() bool
	// Serves tells whether the peer's API answers, with the networks of Cluster.
	Serves func() bool
	// Members are the names of the cluster's peers by their IDs.
	Members func() map[string]string
	// Nodes says which nodes have certificates of a generation, by its number.
	Nodes func(context.Context) (map[int][]string, error)
	// Adopted is called when the directory has changed, so that the peer's own
	// certificates are made anew.
	Adopted func() error
	Log     *slog.Logger
	Now     func() time.Time
}

// Keeper keeps the authorities of one peer.
type Keeper struct {
	Config
	turn  sync.Mutex // held by who takes steps
	grown chan peer.Cluster

	mu     sync.Mutex
	opened *seal.Contents // what the document of revision at holds
	at     int64
}

// New returns a Keeper that does nothing yet.
func New(c Config) *Keeper {
	if c.Now == nil {
		c.Now = time.Now
	}
	return &Keeper{Config: c, grown: make(chan peer.Cluster)}
}

// Grown delivers Config's Cluster with the family that the document has and it lacks, at each look while that is so.
func (k *Keeper) Grown() <-chan peer.Cluster { return k.grown }

// Run keeps them until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	t := time.NewTicker(lookEvery)
	defer t.Stop()
	var leads time.Time // since when; by the clock that does not jump
	told := ""
	for {
		if !k.Leading() {
			leads = time.Time{}
		} else if leads.IsZero() {
			leads = time.Now()
		}
		err := k.Settle(ctx, !leads.IsZero() && time.Since(leads) > patience)
		switch {
		case err == nil:
			told = ""
		case ctx.Err() == nil && err.Error() != told:
			told = err.Error()
			k.Log.Warn("the authorities are not looked after; tried again", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
	}
}

// Settle does step after step until there is none.
func (k *Keeper) Settle(ctx context.Context, patient bool) error {
	k.turn.Lock()
	defer k.turn.Unlock()
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	for {
		done, err := k.step(ctx, patient)
		if done || err != nil {
			return err
		}
	}
}

// step does one thing and says whether there was none to do.
func (k *Keeper) step(ctx context.Context, patient bool) (done bool, err error) {
	seen, rev, err := k.look(ctx, false)
	if err != nil {
		return false, err
	}
	if seen.Patient = patient; patient {
		if _, gone := living(seen.Known, seen); len(gone) > 0 {
			k.ask(ctx, &seen) // all nodes: only when it matters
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
		ok, err := k.write(ctx, s.Write, rev)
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
		if c := k.Cluster.Grown(seen.Document.Cluster); c != k.Cluster {
			select {
			case k.grown <- c:
			default:
			}
		}
	}
	return true, k.report(ctx, seen.Known)
}

// look gathers what is seen, on request of the nodes too, and the revision at which the
// document was last changed.
func (k *Keeper) look(ctx context.Context, nodes bool) (Seen, int64, error) {
	s := Seen{Now: k.Now(), Leading: k.Leading(), Cluster: k.Cluster, Encryption: k.Encryption()}
	var err error
	if s.Known, err = k.Dir.Generations(); err != nil {
		return s, 0, err
	}
	var rev int64
	if s.Document, rev, err = k.open(s.Known); err != nil && (errors.Is(err, seal.ErrNewer) || !s.Leading) {
		return s, rev, err
	}
	rs, err := k.Reports()
	if err != nil {
		return s, rev, err
	}
	s.Behind = behind(k.Members(), rs)
	s.Users = users(rs)
	if nodes {
		k.ask(ctx, &s)
	}
	return s, rev, nil
}

// ask adds to s which nodes have certificates of which generation.
func (k *Keeper) ask(ctx context.Context, s *Seen) {
	if k.Nodes == nil {
		return
	}
	var nodes map[int][]string
	nodes, s.Unasked = k.Nodes(ctx)
	for g, names := range nodes {
		s.Users[g] = append(s.Users[g], names...)
	}
}

// users are the peers that have certificates of a generation.
func users(rs []Report) map[int][]string {
	out := map[int][]string{}
	for _, r := range rs {
		of := map[int]bool{}
		for _, c := range r.Certificates {
			of[c.Generation] = true
		}
		for _, g := range slices.Sorted(maps.Keys(of)) {
			out[g] = append(out[g], "peer "+r.Name)
		}
	}
	return out
}

func (k *Keeper) read(key string) (*mvccpb.KeyValue, error) {
	r, err := k.Store.Range(&pb.RangeRequest{Key: []byte(key)})
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0], nil
}

// open returns the document, nil for none, and the revision of its last change.
func (k *Keeper) open(known []pki.Generation) (*seal.Contents, int64, error) {
	kv, err := k.read(seal.Key)
	if err != nil || kv == nil {
		return nil, 0, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.at == kv.ModRevision && k.opened != nil {
		return k.opened, k.at, nil
	}
	bundles := make([]*pki.Bundle, 0, len(known))
	for i := range known {
		bundles = append(bundles, &known[i].Bundle)
	}
	c, err := seal.Open(kv.Value, seal.ClusterIdentity(bundles...))
	if err != nil {
		return nil, kv.ModRevision, err
	}
	k.opened, k.at = &c, kv.ModRevision
	return k.opened, k.at, nil
}

// write puts the document in place of that of revision rev; false where somebody else
// has changed it since.
func (k *Keeper) write(ctx context.Context, c *seal.Contents, rev int64) (bool, error) {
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
		old, err := k.read(seal.Key)
		if err != nil {
			return false, err
		}
		k.mu.Lock()
		unread := k.at != rev
		k.mu.Unlock()
		if old != nil && old.ModRevision == rev && unread {
			t.Success = append(t.Success, put(replaced, slices.Clone(old.Value)))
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

// Change applies f to what is seen and writes the document that it returns. It is tried
// anew where another peer was faster.
func (k *Keeper) Change(ctx context.Context, f func(Seen) (*seal.Contents, error)) error {
	for {
		if err := k.Proposer.ReadIndex(ctx); err != nil {
			return fmt.Errorf("read the sealed document: %w", err)
		}
		if err := k.Settle(ctx, false); err != nil {
			return err
		}
		k.turn.Lock()
		seen, rev, err := k.look(ctx, true)
		k.turn.Unlock()
		if err != nil {
			return err
		}
		if seen.Document == nil { // the leader makes it at any moment
			select {
			case <-ctx.Done():
				return fmt.Errorf("the cluster has no sealed document yet: its leader makes it: %w", ctx.Err())
			case <-time.After(lookEvery / 10):
			}
			continue
		}
		c, err := f(seen)
		if err != nil {
			return err
		}
		if ok, err := k.write(ctx, c, rev); ok || err != nil {
			if err == nil {
				err = k.Settle(ctx, false)
			}
			return err
		}
	}
}

// SetRecovery makes one recovery key the only one that opens the document.
func (k *Keeper) SetRecovery(ctx context.Context, public string) error {
	return k.Change(ctx, func(s Seen) (*seal.Contents, error) {
		c := *s.Document
		c.Recovery = []string{public}
		return &c, nil
	})
}

// Document is what is sealed in the store, for this peer's own use; nil for none.
func (k *Keeper) Document() (*seal.Contents, error) {
	known, err := k.Dir.Generations()
	if err != nil {
		return nil, err
	}
	c, _, err := k.open(known)
	return c, err
}
