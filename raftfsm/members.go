package raftfsm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Member is a peer of the cluster.
type Member struct {
	ID       PeerID `json:"id"`
	Name     string `json:"name"`
	PeerAddr string `json:"peerAddr"` // host:port of raft and the peer RPC
	// PeerURLs are what clients of etcd's API are told of PeerAddr; empty means https://PeerAddr.
	PeerURLs   []string `json:"peerURLs,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
	APIURLs    []string `json:"apiURLs,omitempty"`
	Version    string   `json:"version,omitempty"`
	// Voter is false while the peer only learns. It is taken from the raft configuration.
	Voter bool `json:"voter,omitempty"`
	// WantsVote asks the leader to make the peer a voter as soon as it has caught up; see Create.
	WantsVote bool `json:"wantsVote,omitempty"`
	// Overrides is the address that the peer's own configuration had when Readdress set another.
	Overrides string `json:"overrides,omitempty"`
}

func compareMembers(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

func (m Member) equal(o Member) bool {
	return m.ID == o.ID && m.Name == o.Name && m.PeerAddr == o.PeerAddr && m.Version == o.Version &&
		m.WantsVote == o.WantsVote && m.Overrides == o.Overrides && slices.Equal(m.PeerURLs, o.PeerURLs) &&
		slices.Equal(m.ClientURLs, o.ClientURLs) && slices.Equal(m.APIURLs, o.APIURLs)
}

var (
	// ErrNameTaken means that another member has the name.
	ErrNameTaken = errors.New("the name is taken")
	// ErrNotMember means that there is no such member.
	ErrNotMember = errors.New("no such member")
	// ErrBootstrapped means that the peer already belongs to a cluster.
	ErrBootstrapped = errors.New("this peer already belongs to a cluster: to start over, stop it and empty its raft directory")
	// ErrLagging means that a peer is not near enough to the leader to become a voter; try again.
	ErrLagging = errors.New("the peer has not caught up")
	// ErrQuorum means that removing a voter would leave no majority of live ones.
	ErrQuorum = errors.New("too few of the other voters are reachable")
)

// membership adds, promotes and removes members, and transfers the leadership. It forwards changes to the leader, which
// makes them one at a time. It also keeps this peer's own member record up to date.
type membership struct {
	env    *nodeEnv
	fsm    *fsm
	raft   *raftServer
	peers  *peerNetwork
	lead   *leadTracker
	prop   *proposer
	reads  *reader
	status func(context.Context) Status // queries all members

	detector *failureDetector

	changing chan struct{} // a cancelable lock, held on the leader during a change
	seek     chan struct{} // see requestSeek
}

// Bootstrap makes this peer the first member of a new cluster, and returns once it leads.
func (n *Node) Bootstrap(ctx context.Context) error {
	err := n.rejoin.bootstrap(raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(n.env.id.String()), Address: raft.ServerAddress(n.env.cfg.AdvertisePeer),
	}}})
	if errors.Is(err, raft.ErrCantBootstrap) {
		return ErrBootstrapped
	}
	if err != nil {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	if err := n.lead.waitReady(ctx); err != nil {
		return fmt.Errorf("bootstrap the cluster: wait for leadership: %w", err)
	}
	id, _ := json.Marshal(randomID())
	if err := n.prop.record(ctx, recClusterInit, id); err != nil {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	if err := n.prop.recordMember(ctx, n.members.selfMember()); err != nil {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	n.env.log.Info("cluster bootstrapped", "cluster", fmt.Sprintf("%016x", n.ClusterID()), "peer", n.env.id.String())
	return nil
}

var errAwaitingPromotion = errors.New("this peer is a learner and has not been promoted yet")

// BootstrapTogether makes this peer a founding voter of a new cluster. Every founder calls it, on its own
// Node, with the same cluster ID (not 0) and the same founders, of which ID and PeerAddr count; those of a
// majority suffice. It returns once the cluster knows this peer. On a peer that already has state it only sees to
// that, so it may be called at every start until it has returned nil once.
//
// A leader that reaches a founder before this call cannot tell it from a voter that lost its log, and demotes it.
// The call then returns only after the peer has been promoted again.
func (n *Node) BootstrapTogether(ctx context.Context, cluster uint64, founders []Member) error {
	founders = slices.Clone(founders)
	slices.SortFunc(founders, compareMembers) // all write the same first entry
	var conf raft.Configuration
	for _, m := range founders {
		conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.ID.String()), Address: raft.ServerAddress(m.PeerAddr)})
	}
	if err := n.rejoin.bootstrap(conf); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	id, err := json.Marshal(cluster)
	if err != nil {
		return fmt.Errorf("bootstrap the cluster: encode its ID: %w", err)
	}
	for {
		err := n.ReadIndex(ctx)
		if err == nil && n.ClusterID() == 0 {
			err = n.prop.record(ctx, recClusterInit, id) // the first one counts
		}
		if _, known := n.fsm.member(n.env.id); err == nil && !known {
			err = n.prop.recordMember(ctx, n.members.selfMember())
		}
		if self, _ := n.fsm.member(n.env.id); err == nil && self.WantsVote && n.Learner() {
			err = errAwaitingPromotion
		}
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("bootstrap the cluster: a quorum of its %d initial members must be up: %w", len(founders), err)
		case <-n.env.stop:
			return ErrStopped
		case <-time.After(retryAfter):
		}
	}
}

// selfMember is what the cluster should know of this peer: what its configuration says, but for an address that
// was overridden while the configuration said the same.
func (ms *membership) selfMember() Member {
	m := Member{ID: ms.env.id, Name: ms.env.cfg.Name, PeerAddr: ms.env.cfg.AdvertisePeer, PeerURLs: ms.env.cfg.PeerURLs, ClientURLs: ms.env.cfg.ClientURLs, APIURLs: ms.env.cfg.APIURLs, Version: ms.env.cfg.Version}
	if rec, ok := ms.fsm.member(ms.env.id); ok {
		m.WantsVote = rec.WantsVote
		if rec.Overrides == ms.env.cfg.AdvertisePeer {
			m.PeerAddr, m.PeerURLs, m.Overrides = rec.PeerAddr, rec.PeerURLs, rec.Overrides
		}
	}
	return m
}

// Members returns all members as this peer knows them, ordered by ID.
func (n *Node) Members() []Member { return n.raft.members() }

// memberOp is a change of the membership; it runs at the leader.
type memberOp struct {
	Op     string `json:"op"` // add, promote, remove, transfer; create, promote-by, may-remove, readdress
	Member Member `json:"member"`
	Rules  Rules  `json:"rules,omitzero"`
}

// AddNonvoter adds a peer that learns but does not vote yet. It may be called on any member, and again
// for the same peer to change what is known of it. The peer must be Open (not bootstrapped) at m.PeerAddr
// now or soon. Errors: ErrNameTaken, ErrRemoved, or of the proposal.
func (n *Node) AddNonvoter(ctx context.Context, m Member) error { return n.members.addNonvoter(ctx, m) }

// addNonvoter implements Node.AddNonvoter.
func (ms *membership) addNonvoter(ctx context.Context, m Member) error {
	return ms.change(ctx, memberOp{Op: "add", Member: m})
}

// Promote makes a learning peer a voter, once its measured lag is at most Config.PromoteLag entries.
// ErrLagging, naming the lag, asks to try again. It may be called on any member.
func (n *Node) Promote(ctx context.Context, id PeerID) error { return n.members.promote(ctx, id) }

// promote implements Node.Promote.
func (ms *membership) promote(ctx context.Context, id PeerID) error {
	return ms.change(ctx, memberOp{Op: "promote", Member: Member{ID: id}})
}

// Remove removes a peer for good: its ID is never accepted again. A leader that is to be removed hands
// over first. ErrQuorum refuses to remove a live voter when fewer than a majority of the remaining ones is
// reachable. It may be called on any member.
func (n *Node) Remove(ctx context.Context, id PeerID) error {
	return n.members.change(ctx, memberOp{Op: "remove", Member: Member{ID: id}})
}

// CheckRemove returns ErrQuorum if the voters that this peer reaches would be no quorum after Remove.
func (n *Node) CheckRemove(ctx context.Context, id PeerID) error {
	return n.members.quorumWithout(ctx, id)
}

// TransferLeadership hands the leadership to a voter, or with 0 to the one that is nearest. It returns nil
// when another peer leads.
func (n *Node) TransferLeadership(ctx context.Context, to PeerID) error {
	return n.members.change(ctx, memberOp{Op: "transfer", Member: Member{ID: to}})
}

func (ms *membership) change(ctx context.Context, op memberOp) error {
	forwarded := false
	err := ms.lead.atLeader(ctx, func(ctx context.Context, who leader) error {
		if forwarded = !who.self; who.self {
			return ms.changeHere(ctx, op)
		}
		b, err := json.Marshal(op)
		if err != nil {
			return fmt.Errorf("encode the membership change: %w", err)
		}
		_, err = ms.peers.rpc.call(ctx, who.id, classControl, rpcMember, b)
		return err
	})
	if err == nil && forwarded && op.visibleTo(ms.env.id) {
		// The caller expects Members to show its change. The change is committed even if this peer cannot catch up.
		if err := ms.reads.wait(ctx); err != nil {
			ms.env.log.Warn("the membership change is committed, but this peer has not applied it yet", "op", op.Op, "error", err)
		}
	}
	return err
}

// visibleTo reports whether the operation writes log entries that the given peer receives.
func (op memberOp) visibleTo(id PeerID) bool {
	switch op.Op {
	case "transfer", "may-remove":
		return false
	case "remove":
		return op.Member.ID != id
	}
	return true
}

// changeHere runs a change at the leader, one at a time.
func (ms *membership) changeHere(ctx context.Context, op memberOp) error {
	select {
	case ms.changing <- struct{}{}:
		defer func() { <-ms.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := ms.lead.waitReady(ctx); err != nil {
		return err
	}
	ms.env.log.Info("membership change", "op", op.Op, "peer", op.Member.ID.String(), "name", op.Member.Name)
	switch op.Op {
	case "add":
		return ms.addHere(ctx, op.Member)
	case "promote":
		return ms.promoteHere(ctx, op.Member.ID)
	case "remove":
		return ms.removeHere(ctx, op.Member.ID)
	case "transfer":
		return ms.transferHere(ctx, op.Member.ID)
	case "create":
		return ms.createHere(ctx, op.Member, op.Rules)
	case "promote-by":
		return ms.promoteBy(ctx, op.Member.ID, op.Rules)
	case "may-remove":
		return ms.mayRemoveBy(op.Member.ID, op.Rules)
	case "readdress":
		return ms.readdressHere(ctx, op.Member)
	}
	return fmt.Errorf("unknown membership change %q", op.Op)
}

func timeLeft(ctx context.Context, most time.Duration) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return max(min(time.Until(d), most), time.Millisecond)
	}
	return most
}

func (ms *membership) addHere(ctx context.Context, m Member) error {
	if m.ID == 0 || m.Name == "" || m.PeerAddr == "" {
		return errors.New("a member needs an ID, a name and a peer address")
	}
	if ms.fsm.isRemoved(m.ID) {
		return fmt.Errorf("peer %v: %w", m.ID, ErrRemoved)
	}
	for _, o := range ms.raft.members() {
		if o.ID != m.ID && o.PeerAddr == m.PeerAddr {
			return fmt.Errorf("peer address %s belongs to member %v (%s): remove that one first (`controld member remove`)", m.PeerAddr, o.ID, o.Name)
		}
	}
	if err := ms.prop.recordMember(ctx, m); err != nil {
		return fmt.Errorf("add peer %v: %w", m.ID, err)
	}
	s, ok := ms.raft.server(m.ID)
	var f raft.Future
	switch {
	case ok && string(s.Address) == m.PeerAddr:
		return nil
	case ok && s.Suffrage == raft.Voter: // it moved
		f = ms.raft.AddVoter(s.ID, raft.ServerAddress(m.PeerAddr), 0, timeLeft(ctx, ms.env.cfg.RequestTimeout))
	default:
		f = ms.raft.AddNonvoter(raft.ServerID(m.ID.String()), raft.ServerAddress(m.PeerAddr), 0, timeLeft(ctx, ms.env.cfg.RequestTimeout))
	}
	if err := ms.env.awaitConfigChange(ctx, f); err != nil {
		return fmt.Errorf("add peer %v at %s: %w", m.ID, m.PeerAddr, err)
	}
	return nil
}

func (ms *membership) promoteHere(ctx context.Context, id PeerID) error {
	s, ok := ms.raft.server(id)
	if !ok {
		return fmt.Errorf("promote peer %v: %w", id, ErrNotMember)
	}
	if s.Suffrage == raft.Voter {
		return nil
	}
	st, err := ms.peers.queryPeerState(ctx, id)
	if err != nil {
		return fmt.Errorf("promote peer %v: %w: %v", id, ErrLagging, err)
	}
	if st.Apart {
		return fmt.Errorf("promote peer %v: %w: it has just joined, or lost its log", id, ErrLagging)
	}
	commit := ms.raft.CommitIndex()
	if lag := commit - min(st.Applied, commit); lag > ms.env.cfg.PromoteLag || st.Term != ms.raft.CurrentTerm() {
		return fmt.Errorf("promote peer %v: %w: it has applied %d of %d entries", id, ErrLagging, st.Applied, commit)
	}
	if err := ms.env.awaitConfigChange(ctx, ms.raft.AddVoter(s.ID, s.Address, 0, timeLeft(ctx, ms.env.cfg.RequestTimeout))); err != nil {
		return fmt.Errorf("promote peer %v: %w", id, err)
	}
	return nil
}

func (ms *membership) removeHere(ctx context.Context, id PeerID) error {
	s, ok := ms.raft.server(id)
	_, known := ms.fsm.member(id)
	if !ok && !known && !slices.ContainsFunc(ms.fsm.expected(), func(m Member) bool { return m.ID == id }) {
		if ms.fsm.isRemoved(id) {
			return nil
		}
		return fmt.Errorf("remove peer %v: %w", id, ErrNotMember)
	}
	if ok {
		if err := ms.quorumWithout(ctx, id); err != nil {
			return fmt.Errorf("remove peer %v: %w", id, err)
		}
		if id == ms.env.id {
			if err := ms.transferHere(ctx, 0); err != nil {
				return fmt.Errorf("remove peer %v, which is the leader: %w", id, err)
			}
			return raft.ErrNotLeader // the new leader removes it
		}
		if err := ms.env.awaitConfigChange(ctx, ms.raft.RemoveServer(s.ID, 0, timeLeft(ctx, ms.env.cfg.RequestTimeout))); err != nil {
			return fmt.Errorf("remove peer %v: %w", id, err)
		}
	}
	b, err := json.Marshal(Member{ID: id})
	if err != nil {
		return fmt.Errorf("encode member %v: %w", id, err)
	}
	if err := ms.prop.record(ctx, recMemberGone, b); err != nil {
		return fmt.Errorf("remove peer %v: %w", id, err)
	}
	ms.farewell(ctx, id)
	return nil
}

// farewell has a peer that was removed look around now: raft tells it nothing, and by itself it asks only
// after it missed heartbeats. One that does not hear of it still does that.
func (ms *membership) farewell(ctx context.Context, id PeerID) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := ms.peers.rpc.call(ctx, id, classControl, rpcSeek, nil); err != nil {
		ms.env.log.Debug("cannot notify the removed peer", "peer", id.String(), "error", err)
	}
}

// quorumWithout refuses when the voters other than id could not commit anything.
func (ms *membership) quorumWithout(ctx context.Context, id PeerID) error {
	var voters, live int
	for _, p := range ms.status(ctx).Peers {
		if p.Member.ID == id || !p.Member.Voter {
			continue
		}
		voters++
		if p.Reachable {
			live++
		}
	}
	if live < voters/2+1 {
		return fmt.Errorf("%w: %d of %d; bring them back first", ErrQuorum, live, voters)
	}
	return nil
}

func (ms *membership) transferHere(ctx context.Context, to PeerID) error {
	// Writes wait until the target has caught up, so only a reachable peer with little lag is asked.
	var best PeerStatus
	for _, p := range ms.status(ctx).Peers {
		if p.Member.ID == ms.env.id || !p.Member.Voter || !p.Reachable || p.Behind != "" || (to != 0 && p.Member.ID != to) {
			continue
		}
		if best.Member.ID == 0 || betterSuccessor(p, best) {
			best = p
		}
	}
	switch {
	case best.Member.ID == 0:
		return errors.New("transfer the leadership: no voter that could take it is reachable")
	case best.Lag > ms.env.cfg.PromoteLag:
		return fmt.Errorf("transfer the leadership to peer %v: %w: it is %d entries behind", best.Member.ID, ErrLagging, best.Lag)
	}
	if err := ms.transferTo(ctx, best.Member); err != nil && ms.raft.State() == raft.Leader {
		return fmt.Errorf("transfer the leadership to peer %v: %w", best.Member.ID, err)
	}
	return nil
}

// announce tells the cluster what this peer's configuration says of it, when that differs from what is
// recorded: its version after an upgrade, its addresses after a move. A peer that no leader talks to asks the
// others why.
func (ms *membership) announce() {
	for {
		pause := 2 * time.Second
		switch who := ms.lead.current(); {
		case who.id != 0:
			if ms.needsAnnouncement() {
				ctx, cancel := context.WithTimeout(ms.env.ctx, ms.env.cfg.RequestTimeout)
				if err := ms.addNonvoter(ctx, ms.selfMember()); err != nil && !ms.env.stopping() {
					ms.env.log.Warn("this peer could not announce its addresses and version", "error", err)
				}
				cancel()
			}
		case ms.raft.sinceLeaderContact() > 4*ms.env.cfg.HeartbeatTimeout:
			ms.seekLeader()
			pause = time.Second
		}
		select {
		case <-ms.env.stop:
			return
		case <-ms.seek:
			ms.seekLeader()
		case <-ms.lead.current().changed:
			pause = 0
		case <-time.After(pause):
		}
		if pause == 0 { // the leader changed: let that settle
			select {
			case <-ms.env.stop:
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	}
}

// needsAnnouncement reports whether this peer's member record or its address in the Raft configuration is outdated. They
// are separate log entries, and a leader can fail between the two.
func (ms *membership) needsAnnouncement() bool {
	record, recorded := ms.fsm.member(ms.env.id)
	server, configured := ms.raft.server(ms.env.id)
	self := ms.selfMember()
	moved := configured && string(server.Address) != self.PeerAddr &&
		slices.Contains(ms.peers.streams.alternatesOf(ms.env.id, string(server.Address)), self.PeerAddr)
	return recorded && (moved || !record.equal(self))
}

// seekLeader asks the other members for the leader. They may say that this peer was removed; or the leader
// does not know where this peer is now, and is told.
func (ms *membership) seekLeader() {
	ctx, cancel := context.WithTimeout(ms.env.ctx, 2*time.Second)
	defer cancel()
	for _, s := range ms.raft.GetConfiguration().Configuration().Servers {
		id, err := ParsePeerID(string(s.ID))
		if err != nil || id == ms.env.id {
			continue
		}
		st, err := ms.peers.queryPeerState(ctx, id)
		if errors.Is(err, ErrRemoved) {
			ms.peers.onRemovedFromCluster()
			return
		}
		self, ok := ms.raft.server(ms.env.id)
		if err != nil || st.Leader == 0 || st.Leader == ms.env.id || !ok || string(self.Address) == ms.selfMember().PeerAddr {
			continue
		}
		b, err := json.Marshal(memberOp{Op: "add", Member: ms.selfMember()})
		if err == nil {
			_, err = ms.peers.rpc.call(ctx, st.Leader, classControl, rpcMember, b)
		}
		if err == nil {
			return
		}
		ms.env.log.Warn("cannot send this peer's new address to the leader", "leader", st.Leader.String(), "error", err)
	}
}

// requestSeek makes announce call seekLeader now, unless such a call is already pending.
func (ms *membership) requestSeek() {
	select {
	case ms.seek <- struct{}{}:
	default:
	}
}

func (ms *membership) serveMember(ctx context.Context, body []byte) error {
	var op memberOp
	if err := json.Unmarshal(body, &op); err != nil {
		return fmt.Errorf("malformed membership change: %w", err)
	}
	if !ms.lead.current().self {
		return raft.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, ms.env.cfg.RequestTimeout)
	defer cancel()
	return ms.changeHere(ctx, op)
}
