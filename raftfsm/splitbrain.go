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

// replacementAgreement is the value of AgreementKey. It applies only to the cluster that it names, because a successor may inherit
// the key.
type replacementAgreement struct {
	Cluster string `json:"cluster"`
	By      string `json:"by"`
}

// NewClusterID returns a random ID for NewCluster.
func NewClusterID() uint64 { return randomID() }

// Agree records that this peer's cluster agrees to be replaced by cluster by, which the caller then creates on this
// peer with BeginCluster. The other peers join the new cluster automatically. Agree needs a quorum and returns the
// errors of Propose.
func (n *Node) Agree(ctx context.Context, by uint64) error {
	b, err := json.Marshal(replacementAgreement{Cluster: fmt.Sprintf("%016x", n.ClusterID()), By: fmt.Sprintf("%016x", by)})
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

// agreedToReplacementBy reports whether this cluster agreed to be replaced by the other cluster or by one of its predecessors.
func (sb *splitBrainResolver) agreedToReplacementBy(other clusterInfo) bool {
	r, err := sb.env.cfg.Store.Range(&pb.RangeRequest{Key: []byte(AgreementKey)})
	if err != nil || len(r.Kvs) == 0 {
		return false
	}
	var a replacementAgreement
	if json.Unmarshal(r.Kvs[0].Value, &a) != nil || a.Cluster != fmt.Sprintf("%016x", sb.fsm.clusterID()) {
		return false
	}
	return slices.ContainsFunc(append(slices.Clone(other.Replaced), other.Cluster), func(id uint64) bool { return a.By == fmt.Sprintf("%016x", id) })
}

// ConflictingCluster is the other side of a split brain: a running cluster with the same origin as this peer's. One of
// the two must be given up by calling Follow on its peers.
type ConflictingCluster struct {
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
const conflictTTL = 20 * time.Second

// ErrNoConflictingCluster means that no matching conflicting cluster was seen recently.
var ErrNoConflictingCluster = errors.New("no other running cluster with the same origin was seen recently")

// splitBrainResolver handles contact with other clusters of the same origin, which restores and recoveries create. It
// answers their replacement requests, decides which cluster serves, and makes this peer leave its cluster.
type splitBrainResolver struct {
	env           *nodeEnv
	fsm           *fsm
	raft          *raftServer
	peers         *peerNetwork
	uptime        *uptimeTracker
	clusterStatus func(context.Context) Status // queries all members
	rejoinState   func() (rejoinState, string)

	formerClusterIDs []uint64    // the clusters that this peer had left before this run
	leavingCluster   atomic.Bool // this peer is giving up its cluster

	// mu guards the following fields, so that a contact and the decision that it causes are one step.
	mu            sync.Mutex
	conflicts     map[PeerID]ConflictingCluster
	yieldDecision *yieldRecord // nil while this cluster serves
	yieldFile     sealedFile
}

// currentYieldDecision returns the decision to yield, or nil if this cluster serves.
func (sb *splitBrainResolver) currentYieldDecision() *yieldRecord {
	sb.mu.Lock()
	defer sb.mu.Unlock()
	return sb.yieldDecision
}

// recordConflict records contact with a peer of a conflicting cluster. otherWins means that the other cluster should serve,
// provided it has a quorum.
func (sb *splitBrainResolver) recordConflict(m Member, theirs clusterInfo, serves, acceptsPeer, otherWins bool) {
	own := sb.localClusterInfo()
	now := ConflictingCluster{Cluster: theirs.Cluster, Peer: m.ID, Name: m.Name, Address: m.PeerAddr, Replaces: slices.Contains(theirs.Replaced, own.Cluster),
		Serves: serves, Takes: acceptsPeer, Seen: time.Now()}
	sb.mu.Lock()
	defer sb.mu.Unlock()
	if sb.conflicts == nil {
		sb.conflicts = map[PeerID]ConflictingCluster{}
	}
	if old := sb.conflicts[m.ID]; old.Cluster != now.Cluster || time.Since(old.Seen) > conflictTTL {
		sb.env.log.Warn("split brain: another cluster with the same origin is running, and one of the two must be given up: see `controld status`",
			"cluster", fmt.Sprintf("%016x", theirs.Cluster), "met", m.ID.String(), "address", m.PeerAddr)
	}
	sb.conflicts[m.ID] = now
	switch {
	case !otherWins && sb.yieldDecision != nil && sb.yieldDecision.To == theirs.Cluster:
		sb.yieldTo(nil)
	case otherWins && serves:
		sb.yieldTo(&yieldRecord{Cluster: own.Cluster, To: theirs.Cluster, Peer: m})
	}
}

// forgetConflict drops a peer that no longer belongs to a conflicting cluster, and stops yielding to that cluster.
func (sb *splitBrainResolver) forgetConflict(id PeerID) {
	sb.mu.Lock()
	defer sb.mu.Unlock()
	if was, ok := sb.conflicts[id]; ok && sb.yieldDecision != nil && sb.yieldDecision.To == was.Cluster || sb.yieldDecision != nil && sb.yieldDecision.Peer.ID == id {
		sb.yieldTo(nil)
	}
	delete(sb.conflicts, id)
}

// shouldYield reports whether own, rather than other, must stop serving in a split brain. The first rule that tells the
// two apart picks the cluster that yields:
//   - The cluster that already yields to the other one.
//   - The cluster that already yields to a third one, which may have been restored again or be gone.
//   - The cluster with the clearly shorter uptime, whether it is new or its hosts were off.
//   - The cluster that replaced the other one.
//   - The cluster with fewer voters.
//   - The cluster with the higher ID.
func shouldYield(own, other clusterInfo) bool {
	switch d := own.effectiveUptime(other.uptimeReport) - other.effectiveUptime(own.uptimeReport); {
	case (own.YieldsTo == other.Cluster) != (other.YieldsTo == own.Cluster):
		return own.YieldsTo == other.Cluster
	case (own.YieldsTo != 0) != (other.YieldsTo != 0):
		return own.YieldsTo != 0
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
func (n *Node) ConflictingClusters() []ConflictingCluster { return n.splitBrain.conflictingClusters() }

// conflictingClusters implements Node.ConflictingClusters.
func (sb *splitBrainResolver) conflictingClusters() []ConflictingCluster {
	sb.mu.Lock()
	defer sb.mu.Unlock()
	var out []ConflictingCluster
	for _, r := range sb.conflicts {
		if time.Since(r.Seen) <= conflictTTL && r.Cluster != sb.fsm.clusterID() {
			out = append(out, r)
		}
	}
	if y := sb.yieldDecision; y != nil && !slices.ContainsFunc(out, func(r ConflictingCluster) bool { return r.Cluster == y.To }) {
		out = append(out, ConflictingCluster{Cluster: y.To, Peer: y.Peer.ID, Name: y.Peer.Name, Address: y.Peer.PeerAddr})
	}
	slices.SortFunc(out, func(a, b ConflictingCluster) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Peer, b.Peer))
	})
	return out
}

// MustYield reports whether this peer's cluster must not serve, because a conflicting cluster has been up for longer.
// The answer is provisional until checked is true, which happens once every expected peer has been tried.
func (n *Node) MustYield() (yield, checked bool) {
	return n.splitBrain.currentYieldDecision() != nil, n.recruiter.checked()
}

// Follow resolves a split brain by giving up this peer's cluster for the given one. The Node reports ErrReplaced to
// OnFatal. When it is opened again, it archives its state and the other cluster adds it.
//
// A cluster ID of 0 selects the only conflicting cluster. The peer's own cluster ID makes its cluster serve again,
// provided that the cluster it yielded to is gone.
func (n *Node) Follow(cluster uint64) error { return n.splitBrain.followCluster(cluster) }

// followCluster implements Node.Follow.
func (sb *splitBrainResolver) followCluster(cluster uint64) error {
	if cluster != 0 && cluster == sb.fsm.clusterID() {
		return sb.resumeServing()
	}
	conflicts := slices.DeleteFunc(sb.conflictingClusters(), func(r ConflictingCluster) bool { return r.Seen.IsZero() })
	if len(conflicts) == 0 {
		return ErrNoConflictingCluster
	}
	if cluster == 0 {
		cluster = conflicts[0].Cluster
		if slices.ContainsFunc(conflicts, func(r ConflictingCluster) bool { return r.Cluster != cluster }) {
			return errors.New("more than one other cluster is running: specify which one to follow")
		}
	}
	at := slices.IndexFunc(conflicts, func(r ConflictingCluster) bool { return r.Cluster == cluster && r.Takes })
	if at < 0 {
		if slices.ContainsFunc(conflicts, func(r ConflictingCluster) bool { return r.Cluster == cluster }) {
			return fmt.Errorf("cluster %016x does not know this peer: create a token there (`controld token --role peer`), and run `controld join --reset TOKEN@HOST` here", cluster)
		}
		return fmt.Errorf("cluster %016x: %w", cluster, ErrNoConflictingCluster)
	}
	return sb.leaveCluster(cluster)
}

// handleReplaceRequest answers a replacement request from another cluster and records any conflict.
func (sb *splitBrainResolver) handleReplaceRequest(from PeerID, at net.Addr, c replaceRequest) (replaceResponse, error) {
	ctx, cancel := context.WithTimeout(sb.env.ctx, time.Second)
	defer cancel()
	a, err := sb.evaluateReplaceRequest(ctx, from, c)
	// A copy of a member's identity on another host is not that member.
	host, _, _ := net.SplitHostPort(at.String())
	m, known := sb.fsm.member(from)
	if memberHost, _, _ := net.SplitHostPort(m.PeerAddr); !known || memberHost != host {
		a.Member, m = false, Member{ID: from, PeerAddr: host}
	}
	if err == nil && a.Code == expectedAlive {
		// The requester expects this peer, so its cluster would add it.
		sb.recordConflict(m, c.clusterInfo, true, true, a.Yields)
	}
	return a, err
}

// leaveCluster records on disk that this peer gives up its cluster for cluster by, and reports ErrReplaced to OnFatal. At
// the next Open, the peer archives its state and waits to be added.
func (sb *splitBrainResolver) leaveCluster(by uint64) error {
	if !sb.leavingCluster.CompareAndSwap(false, true) {
		return nil
	}
	sb.env.log.Warn("this peer leaves its cluster for another one", "cluster", fmt.Sprintf("%016x", sb.fsm.clusterID()), "to", fmt.Sprintf("%016x", by))
	files := newOSFiles()
	// A peer may return to a cluster that it left earlier.
	left := slices.DeleteFunc(append(slices.Clone(sb.formerClusterIDs), sb.fsm.clusterID()), func(id uint64) bool { return id == by })
	left = left[max(0, len(left)-maxReplaced):]
	err := writeIdentity(files, sb.env.cfg.Dir, identity{ID: sb.env.id, Boot: sb.env.boot, Left: left})
	if err == nil {
		err = markReplaced(files, sb.env.cfg.Dir, sb.fsm.clusterID(), false)
	}
	if err != nil {
		sb.leavingCluster.Store(false)
		return fmt.Errorf("record that this cluster was replaced: %w", err)
	}
	sb.env.fatal(ErrReplaced)
	return nil
}
