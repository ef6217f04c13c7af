package peer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// requestTimeout limits one request to one address of a peer or node.
const requestTimeout = 3 * time.Second

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	Members() []raftfsm.Member
	Expected() []raftfsm.Member
	ClusterID() uint64
	IsLeader() bool
	TransferLeadership(ctx context.Context, to raftfsm.PeerID) error
	Exchange(ctx context.Context, member raftfsm.PeerID, addr string, message []byte) ([]byte, error)
}

// exchangeRequest offers a peer's history to another peer.
type exchangeRequest struct {
	History history `json:"readdressHistory"`
}

// peerReport is the reply to an exchangeRequest.
type peerReport struct {
	storedState
	Name          string       `json:"name"`
	Address       string       `json:"address"`
	HostAddresses []netip.Addr `json:"hostAddresses"`
	Serving       bool         `json:"serving"`
	Problem       string       `json:"problem,omitempty"`
	// Settings is nil if the peer has not answered.
	Settings *settings `json:"settings,omitempty"`
}

// settings are the addresses of the cluster with which a peer is running.
type settings struct {
	VIP string `json:"vip,omitempty"`
	// VIPLink is set if the host has an interface with a link in the network of the virtual IP.
	VIPLink bool `json:"vipLink,omitempty"`
}

// HandleExchange implements raftfsm.Config.OnExchange.
func (s *State) HandleExchange(message []byte) ([]byte, error) {
	var request exchangeRequest
	if err := json.Unmarshal(message, &request); err != nil {
		return nil, fmt.Errorf("decode the address changes: %w", err)
	}
	adoptErr := s.adopt(request.History)
	report, err := s.report()
	if err != nil {
		return nil, err
	}
	if adoptErr != nil {
		report.Problem = adoptErr.Error()
	}
	return json.Marshal(report)
}

func (s *State) report() (peerReport, error) {
	running := &settings{VIP: s.identity.Cluster.VIP, VIPLink: s.hasLink(s.identity.Cluster.VIP)}
	own, err := s.hostAddresses()
	s.mu.Lock()
	defer s.mu.Unlock()
	return peerReport{storedState: s.stored, Name: s.identity.Name, Address: s.identity.Address, HostAddresses: own, Serving: s.serving != nil && s.serving(), Problem: s.problem, Settings: running}, err
}

// peerView is a member and its report. If err is set, the report has only the name and address from Raft.
type peerView struct {
	peerReport
	id          string
	raftAddress string
	nonvoter    bool
	err         error
}

// exchangeWithAll exchanges the history with the members, and returns their reports sorted by name. It also looks for
// each member at the address that the proposed mapping, which may be nil, would give it.
func (s *State) exchangeWithAll(ctx context.Context, raft Raft, members []raftfsm.Member, proposed addressmap.Mapping) []peerView {
	views := make([]peerView, len(members))
	var wg sync.WaitGroup
	for i, member := range members {
		wg.Go(func() {
			view := peerView{id: member.ID.String(), raftAddress: hostport.Host(member.PeerAddr), nonvoter: !member.Voter}
			view.peerReport, view.err = s.exchangeWith(ctx, raft, member, proposed)
			view.Name, view.Address = cmp.Or(view.Name, member.Name, view.id), cmp.Or(view.Address, view.raftAddress)
			views[i] = view
		})
	}
	wg.Wait()
	slices.SortFunc(views, func(a, b peerView) int { return cmp.Compare(a.Name, b.Name) })
	return views
}

func (s *State) exchangeWith(ctx context.Context, raft Raft, member raftfsm.Member, proposed addressmap.Mapping) (report peerReport, err error) {
	if member.ID.String() == s.identity.ID {
		return s.report()
	}
	message, err := json.Marshal(exchangeRequest{History: s.get().History})
	if err != nil {
		return report, err
	}
	host, port, _ := net.SplitHostPort(member.PeerAddr) // The dial reports a malformed address.
	var reply []byte
	for _, address := range slices.Compact([]string{host, proposed.Translate(host)}) {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		reply, err = raft.Exchange(attempt, member.ID, net.JoinHostPort(address, port), message)
		cancel()
		if err == nil {
			break
		}
	}
	if err == nil {
		err = json.Unmarshal(reply, &report)
	}
	if err != nil {
		return peerReport{}, err
	}
	return report, s.adopt(report.History)
}

// memberAddresses returns the members' addresses by peer ID. It includes the peers that have yet to rejoin after a
// restore, because a planned move must keep waiting for them.
func memberAddresses(raft Raft) map[string]string {
	addresses := map[string]string{}
	for _, member := range slices.Concat(raft.Expected(), raft.Members()) {
		addresses[member.ID.String()] = hostport.Host(member.PeerAddr)
	}
	return addresses
}
