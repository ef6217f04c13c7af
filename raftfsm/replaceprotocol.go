package raftfsm

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"
)

// protoReplaceV2 is the protocol in which a new cluster asks the peers of the cluster that it replaced to join it. A
// peer complies only if that is safe; see splitBrainResolver.evaluateReplaceRequest.
//
// The client sends the hello and a replaceRequest, and receives a replaceResponse. Both messages are JSON with a 4-byte
// big-endian length prefix.
const protoReplaceV2 = "tripod-replaced/2"

// maxReplaceMessageBytes is the size limit of a request or response, in bytes.
const maxReplaceMessageBytes = 64 << 10

// clusterInfo describes one of the two clusters in a split brain.
type clusterInfo struct {
	Cluster      uint64   `json:"cluster"`
	Replaced     []uint64 `json:"replaced,omitempty"`
	Voters       int      `json:"voters"`
	uptimeReport          // See uptimeTracker.
	// YieldsTo is the cluster that this one already yields to, or 0.
	YieldsTo uint64 `json:"back,omitempty"`
}

// Contained says how much of one cluster's log is included in another cluster's state: every committed entry up to
// Index. If Term is not 0, the state includes the whole log of a peer whose last entry has that term and index.
type Contained struct {
	Cluster uint64 `json:"cluster"`
	Term    uint64 `json:"term,omitempty"`
	Index   uint64 `json:"index"`
}

// replaceRequest asks a peer of a replaced cluster to join the new one. See NewCluster for Agreed and Contains.
type replaceRequest struct {
	clusterInfo
	Agreed   []uint64    `json:"agreed,omitempty"`
	Contains []Contained `json:"contains,omitempty"`
}

// replaceResponse describes the responder's cluster and its decision. Code is an expected* or hello* constant.
type replaceResponse struct {
	clusterInfo
	Code byte `json:"code"`
	// Quorum is true if the responder reaches a quorum of its cluster. Member is true if the requester is a member of
	// that cluster.
	Quorum bool `json:"quorum,omitempty"`
	Member bool `json:"member,omitempty"`
	// Yields is true if the responder's cluster is the one that must not serve. Only the responder decides this.
	Yields bool `json:"yields,omitempty"`
}

func (sb *splitBrainResolver) localClusterInfo() clusterInfo {
	s := clusterInfo{Cluster: sb.fsm.clusterID(), Replaced: sb.fsm.replacedList(), uptimeReport: sb.uptime.report()}
	if y := sb.currentYieldDecision(); y != nil {
		s.YieldsTo = y.To
	}
	for _, m := range sb.raft.members() {
		if m.Voter {
			s.Voters++
		}
	}
	return s
}

func (sb *splitBrainResolver) newReplaceRequest() replaceRequest {
	agreed, contains := sb.fsm.replacedClusterRecords()
	return replaceRequest{clusterInfo: sb.localClusterInfo(), Agreed: agreed, Contains: contains}
}

// evaluateReplaceRequest decides on a replacement request. A peer gives up its cluster automatically in two cases only:
//   - Its cluster agreed. The agreement is in the peer's log or, if the peer has no quorum, in the request.
//   - The peer has no quorum, and the other cluster contains its log.
//
// In all other cases an operator decides, on each peer that is to leave; see Node.Follow.
func (sb *splitBrainResolver) evaluateReplaceRequest(ctx context.Context, from PeerID, c replaceRequest) (replaceResponse, error) {
	a := replaceResponse{clusterInfo: sb.localClusterInfo()}
	_, a.Member = sb.raft.server(from)
	own := a.Cluster
	switch {
	case own == 0:
		a.Code = expectedWaits
		if s, _ := sb.rejoinState(); s == stateCatchingUp || s == stateStale && c.YieldsTo != 0 {
			return a, fmt.Errorf("refusing to join peer %v, whose cluster does not serve: this peer lost its log and is waiting for a leader of its own cluster", from)
		}
		return a, nil
	case own == c.Cluster:
		a.Code = expectedMember
		return a, nil
	case !haveCommonAncestor(a.clusterInfo, c.clusterInfo):
		a.Code = helloWrongCluster
		return a, nil
	case sb.fsm.isRemoved(from):
		return a, fmt.Errorf("peer %v was removed and cannot replace this cluster", from)
	}
	a.Code = expectedReplaced // This applies to the early returns below.
	replacesOwn := slices.Contains(c.Replaced, own)
	if sb.leavingCluster.Load() || replacesOwn && sb.agreedToReplacementBy(c.clusterInfo) {
		return a, sb.leaveCluster(c.Cluster)
	}
	if a.Quorum = sb.hasQuorum(ctx); !a.Quorum && replacesOwn {
		contained, err := sb.localLogCoveredBy(c.Contains)
		if err != nil {
			return a, err
		}
		if contained || slices.Contains(c.Agreed, own) {
			return a, sb.leaveCluster(c.Cluster)
		}
	}
	a.Code = expectedAlive
	if a.Quorum && a.YieldsTo == 0 && c.YieldsTo == 0 && !sb.uptime.isUptimeKnown() && time.Since(sb.env.startTime) < maxTimeWithoutLeader {
		a.Quorum = false // This peer has just started and does not know its cluster's uptime, so neither cluster yields yet.
		return a, nil
	}
	a.clusterInfo = sb.localClusterInfo() // This peer may have learned the uptime during the quorum check.
	a.Yields = shouldYield(a.clusterInfo, c.clusterInfo)
	return a, nil
}

// haveCommonAncestor reports whether one cluster replaced the other, or both descend from the same cluster.
func haveCommonAncestor(a, b clusterInfo) bool {
	lineage := append(slices.Clone(a.Replaced), a.Cluster)
	return slices.ContainsFunc(append(slices.Clone(b.Replaced), b.Cluster), func(id uint64) bool { return slices.Contains(lineage, id) })
}

// hasQuorum reports whether a quorum of voters is reachable, counting this peer. No leader is required, because an
// election may be in progress. A peer that lost its log cannot vote and is not counted.
func (sb *splitBrainResolver) hasQuorum(ctx context.Context) bool {
	voters, live := 0, 0
	for _, p := range sb.clusterStatus(ctx).Peers {
		if p.Member.Voter {
			voters++
			if p.Reachable && p.Behind == "" {
				live++
			}
		}
	}
	return voters > 0 && live > voters/2
}

// localLogCoveredBy reports whether the given log ranges cover every local entry that may have been committed.
func (sb *splitBrainResolver) localLogCoveredBy(all []Contained) (bool, error) {
	own := sb.fsm.clusterID()
	at := slices.IndexFunc(all, func(c Contained) bool { return c.Cluster == own })
	if at < 0 {
		return false, nil
	}
	c, last := all[at], sb.raft.LastIndex()
	term, err := strconv.ParseUint(sb.raft.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return false, fmt.Errorf("read the term of the last entry: %w", err)
	}
	if c.Term == 0 || c.Term == term {
		return last <= c.Index, nil
	}
	// The leader of a later term has every entry that was committed in earlier terms.
	return term < c.Term, nil
}

// sendReplaceRequest tells a peer which clusters were replaced and returns its response.
func (s *streams) sendReplaceRequest(ctx context.Context, peer PeerID, addr string, c replaceRequest) (replaceResponse, error) {
	fail := func(err error) (replaceResponse, error) {
		return replaceResponse{}, fmt.Errorf("ask peer %v at %s for its cluster: %w", peer, addr, err)
	}
	conn, untrack, err := s.connect(ctx, peer, addr, protoReplaceV2)
	if err != nil {
		return replaceResponse{}, err
	}
	defer untrack()
	defer conn.Close()
	var a replaceResponse
	if _, err = conn.Write(s.hello(peer)); err == nil {
		err = writeMessage(conn, c)
	}
	if err == nil {
		err = readMessage(conn, &a)
	}
	if err != nil {
		return fail(err)
	}
	return a, nil
}

// serveReplaceRequest serves a connection of protoReplaceV2.
func (s *streams) serveReplaceRequest(conn *tls.Conn) error {
	cluster, from, to, err := readHello(conn)
	if err != nil {
		return err
	}
	var c replaceRequest
	if err := readMessage(conn, &c); err != nil {
		return fmt.Errorf("read the replacement request of peer %v: %w", from, err)
	}
	if len(c.Replaced) > maxReplaced {
		return fmt.Errorf("peer %v lists too many replaced clusters (%d)", from, len(c.Replaced))
	}
	c.Cluster = cluster
	a := replaceResponse{Code: helloWrongPeer}
	if to == s.self {
		if a, err = s.claimed(from, conn.RemoteAddr(), c); err != nil {
			return err
		}
	}
	return writeMessage(conn, a)
}

func writeMessage(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readMessage(r io.Reader, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxReplaceMessageBytes {
		return fmt.Errorf("a message of %d bytes exceeds the size limit", size)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// replacedClusterRecords returns the replaced clusters that agreed, and how much of each one's log this cluster contains.
func (f *fsm) replacedClusterRecords() (agreed []uint64, contains []Contained) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.agreed, f.contains
}
