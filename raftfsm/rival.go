package raftfsm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/store"
)

// AgreementKey is the store key under which a cluster records that it agreed to be replaced.
const AgreementKey = "/tripod/replaced"

// agreement is the value of AgreementKey. It applies only to the cluster that it names, because a successor may inherit
// the key.
type agreement struct {
	Cluster string `json:"cluster"`
	By      string `json:"by"`
}

// NewClusterID returns a random ID for NewCluster.
func NewClusterID() uint64 { return randomID() }

// Agree records that this peer's cluster agrees to be replaced by cluster by, which the caller then creates on this
// peer with BeginCluster. The other peers join the new cluster automatically. Agree needs a quorum and returns the
// errors of Propose.
func (n *Node) Agree(ctx context.Context, by uint64) error {
	b, err := json.Marshal(agreement{Cluster: fmt.Sprintf("%016x", n.ClusterID()), By: fmt.Sprintf("%016x", by)})
	if err == nil {
		b, err = proto.Marshal(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(AgreementKey), Value: b}})
	}
	if err != nil {
		return fmt.Errorf("encode the agreement: %w", err)
	}
	var res store.Result
	if res, err = n.prop.propose(ctx, record{kind: recRequest, payload: b, vital: true}); err == nil {
		err = res.Err
	}
	if err != nil {
		return fmt.Errorf("the cluster did not agree to be replaced: %w", err)
	}
	// Wait until the reachable peers have applied the agreement. Otherwise they would refuse the replacement until a
	// new leader tells them that it is committed.
	index, _ := n.fsm.applied()
	ctx, cancel := context.WithTimeout(ctx, expectTimeout)
	defer cancel()
	for ctx.Err() == nil {
		behind := slices.ContainsFunc(n.Status(ctx).Peers, func(p PeerStatus) bool { return p.Reachable && p.Applied < index })
		if !behind {
			break
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryAfter):
		}
	}
	return nil
}

// agreedTo reports whether this cluster agreed to be replaced by the other cluster or by one of its predecessors.
func (n *Node) agreedTo(other side) bool {
	r, err := n.cfg.Store.Range(&pb.RangeRequest{Key: []byte(AgreementKey)})
	if err != nil || len(r.Kvs) == 0 {
		return false
	}
	var a agreement
	if json.Unmarshal(r.Kvs[0].Value, &a) != nil || a.Cluster != fmt.Sprintf("%016x", n.ClusterID()) {
		return false
	}
	return slices.ContainsFunc(append(slices.Clone(other.Replaced), other.Cluster), func(id uint64) bool { return a.By == fmt.Sprintf("%016x", id) })
}

// ConflictingCluster is the other side of a split brain: a running cluster with the same origin as this peer's. One of
// the two must be given up by calling Follow on its peers.
type Rival struct {
	Cluster uint64
	Peer    PeerID // the peer of that cluster that this peer was in contact with
	Name    string // that peer's name; empty if unknown
	Address string // host:port, or the host alone
	// Replaces is true if that cluster reports that it replaced this peer's cluster.
	Replaces bool
	// Serves is true if that cluster has a quorum. Takes is true if it will add this peer after Follow.
	Serves, Takes bool
	Seen          time.Time
}

// conflictTTL is how long a conflicting cluster is reported after the last contact. It spans several rounds of
// recruiter.run.
const rivalFor = 20 * time.Second

// ErrNoConflictingCluster means that no matching conflicting cluster was seen recently.
var ErrNoRival = errors.New("no other running cluster with the same origin was seen recently")

type rivals struct {
	looked atomic.Bool // each expected peer was asked once, or could not be
	life   lifetime
	mu     sync.Mutex
	all    map[PeerID]Rival

	yields    *yielded // see yield.go
	yieldFile sealedFile
}

func (r *rivals) stepped() *yielded {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.yields
}

// observe records contact with a peer of a conflicting cluster. theyWin means that that cluster should serve, provided
// it has a quorum.
func (r *rivals) met(n *Node, m Member, theirs side, serves, takes, first bool) {
	own := n.side()
	now := Rival{Cluster: theirs.Cluster, Peer: m.ID, Name: m.Name, Address: m.PeerAddr, Replaces: slices.Contains(theirs.Replaced, own.Cluster),
		Serves: serves, Takes: takes, Seen: time.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all == nil {
		r.all = map[PeerID]Rival{}
	}
	if old := r.all[m.ID]; old.Cluster != now.Cluster || time.Since(old.Seen) > rivalFor {
		n.log.Warn("split brain: another cluster with the same origin is running, and one of the two must be given up: see `controld status`",
			"cluster", fmt.Sprintf("%016x", theirs.Cluster), "met", m.ID.String(), "address", m.PeerAddr)
	}
	r.all[m.ID] = now
	switch {
	case !first && r.yields != nil && r.yields.To == theirs.Cluster:
		n.yieldTo(nil)
	case first && serves:
		n.yieldTo(&yielded{Cluster: own.Cluster, To: theirs.Cluster, Peer: m})
	}
}

// forget drops a peer that no longer belongs to a conflicting cluster, and stops yielding to that cluster.
func (r *rivals) gone(n *Node, id PeerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if was, ok := r.all[id]; ok && r.yields != nil && r.yields.To == was.Cluster || r.yields != nil && r.yields.Peer.ID == id {
		n.yieldTo(nil)
	}
	delete(r.all, id)
}

// shouldYield reports whether own, rather than other, must stop serving in a split brain. The first rule that tells the
// two apart picks the cluster that yields:
//   - The cluster that already yields to the other one.
//   - The cluster that already yields to a third one, which may have been restored again or be gone.
//   - The cluster with the clearly shorter uptime, whether it is new or its hosts were off.
//   - The cluster that replaced the other one.
//   - The cluster with fewer voters.
//   - The cluster with the higher ID.
func stepsBack(own, other side) bool {
	switch d := own.livedBeside(other.ages) - other.livedBeside(own.ages); {
	case (own.Back == other.Cluster) != (other.Back == own.Cluster):
		return own.Back == other.Cluster
	case (own.Back != 0) != (other.Back != 0):
		return own.Back != 0
	case d.Abs() > 10*time.Second:
		return d < 0
	case slices.Contains(own.Replaced, other.Cluster):
		return true
	case slices.Contains(other.Replaced, own.Cluster):
		return false
	case own.Voters != other.Voters:
		return own.Voters < other.Voters
	}
	return own.Cluster > other.Cluster
}

// ConflictingClusters returns one entry for each recently seen peer of a conflicting cluster. It also includes the
// cluster that this one yields to, even if that was not seen recently.
func (n *Node) Rivals() []Rival {
	n.rivals.mu.Lock()
	defer n.rivals.mu.Unlock()
	var out []Rival
	for _, r := range n.rivals.all {
		if time.Since(r.Seen) <= rivalFor && r.Cluster != n.ClusterID() {
			out = append(out, r)
		}
	}
	if y := n.rivals.yields; y != nil && !slices.ContainsFunc(out, func(r Rival) bool { return r.Cluster == y.To }) {
		out = append(out, Rival{Cluster: y.To, Peer: y.Peer.ID, Name: y.Peer.Name, Address: y.Peer.PeerAddr})
	}
	slices.SortFunc(out, func(a, b Rival) int { return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Peer, b.Peer)) })
	return out
}

// MustYield reports whether this peer's cluster must not serve, because a conflicting cluster has been up for longer.
// The answer is provisional until checked is true, which happens once every expected peer has been tried.
func (n *Node) StepsBack() (back, looked bool) {
	return n.rivals.stepped() != nil, n.rivals.looked.Load() || len(n.Expected()) == 0
}

// Follow resolves a split brain by giving up this peer's cluster for the given one. The Node reports ErrReplaced to
// OnFatal. When it is opened again, it archives its state and the other cluster adds it.
//
// A cluster ID of 0 selects the only conflicting cluster. The peer's own cluster ID makes its cluster serve again,
// provided that the cluster it yielded to is gone.
func (n *Node) Follow(cluster uint64) error {
	if cluster != 0 && cluster == n.ClusterID() {
		return n.stay()
	}
	all := slices.DeleteFunc(n.Rivals(), func(r Rival) bool { return r.Seen.IsZero() })
	if len(all) == 0 {
		return ErrNoRival
	}
	if cluster == 0 {
		cluster = all[0].Cluster
		if slices.ContainsFunc(all, func(r Rival) bool { return r.Cluster != cluster }) {
			return errors.New("more than one other cluster is running: specify which one to follow")
		}
	}
	at := slices.IndexFunc(all, func(r Rival) bool { return r.Cluster == cluster && r.Takes })
	if at < 0 {
		if slices.ContainsFunc(all, func(r Rival) bool { return r.Cluster == cluster }) {
			return fmt.Errorf("cluster %016x does not know this peer: create a token there (`controld token --role peer`), and run `controld join --reset TOKEN@HOST` here", cluster)
		}
		return fmt.Errorf("cluster %016x: %w", cluster, ErrNoRival)
	}
	return n.startAnew(cluster)
}

// handleReplaceRequest answers a replacement request from another cluster and records any conflict.
func (n *Node) claimed(from PeerID, at net.Addr, c claim) (claimAnswer, error) {
	ctx, cancel := context.WithTimeout(n.ctx, time.Second)
	defer cancel()
	a, err := n.judge(ctx, from, c)
	// A copy of a member's identity on another host is not that member.
	host, _, _ := net.SplitHostPort(at.String())
	m, known := n.fsm.member(from)
	if there, _, _ := net.SplitHostPort(m.PeerAddr); !known || there != host {
		a.Member, m = false, Member{ID: from, PeerAddr: host}
	}
	if err == nil && a.Code == expectedAlive {
		// The requester expects this peer, so its cluster would add it.
		n.rivals.met(n, m, c.side, true, true, a.Yields)
	}
	return a, err
}
