package readdress

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/announce"
	"github.com/tripod-cluster/tripod/controlplane/internal/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/addressmap"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	maxRequestBytes = 1 << 20
	// searchTimeout limits each search of the API objects.
	searchTimeout = 20 * time.Second
)

var errNotRejoined = errors.New("the peer has not rejoined since the restore")

// Service serves `controld readdress` on the admin socket. It needs no quorum. All fields are required.
type Service struct {
	State     *State
	Raft      Raft
	Config    peer.Config
	Records   records.Store
	ListHosts func(context.Context) (hostclient.Hosts, error)
	// API returns a client, or an error while the API is not ready.
	API func() (dynamic.Interface, error)
	// APINames returns the extra names and addresses of the API certificate.
	APINames func() ([]string, error)
}

// RegisterAdmin registers peer.ReaddressPath.
func (s *Service) RegisterAdmin(mux *http.ServeMux) {
	mux.HandleFunc("GET "+peer.ReaddressPath, func(w http.ResponseWriter, r *http.Request) {
		status, err := s.status(r.Context(), r.URL.Query().Get("manual") == "true")
		peerhttp.Reply(w, status, err)
	})
	mux.HandleFunc("POST "+peer.ReaddressPath, func(w http.ResponseWriter, r *http.Request) {
		var request peer.ReaddressRequest
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&request); err != nil {
			peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("read request: %w", err))
			return
		}
		s.serveChange(w, func() (peer.ReaddressStatus, error) { return s.submit(r.Context(), request) })
	})
	mux.HandleFunc("DELETE "+peer.ReaddressPath, func(w http.ResponseWriter, r *http.Request) {
		s.serveChange(w, func() (peer.ReaddressStatus, error) { return s.cancel(r.Context()) })
	})
}

// serveChange keeps this peer from applying a move, and restarting, before it has responded.
func (s *Service) serveChange(w http.ResponseWriter, change func() (peer.ReaddressStatus, error)) {
	s.State.requestMu.Lock()
	defer s.State.requestMu.Unlock()
	status, err := change()
	peerhttp.Reply(w, status, err)
}

// exchange brings the history of all reachable peers up to date, and returns their reports. A peer that has not rejoined
// after a restore is listed as unreachable if the last move waits for it.
func (s *Service) exchange(ctx context.Context, proposed addressmap.Mapping) []peerView {
	peers := s.State.exchangeWithAll(ctx, s.Raft, s.Raft.Members(), proposed)
	last := s.State.get().History.last()
	for _, member := range s.Raft.Expected() {
		id, address := member.ID.String(), peerhttp.Host(member.PeerAddr)
		if t := last.Peers[id]; t.changes() && t.To != address && !slices.ContainsFunc(peers, func(p peerView) bool { return p.id == id }) {
			peers = append(peers, peerView{peerReport: peerReport{Name: cmp.Or(member.Name, id), Address: address}, id: id, raftAddress: address, err: errNotRejoined})
		}
	}
	return peers
}

// fillInNames names unreachable peers, of which Raft knows only the IDs after a start without a quorum. It may replay the log.
func (s *Service) fillInNames(ctx context.Context, peers []peerView) {
	if !slices.ContainsFunc(peers, func(p peerView) bool { return p.Name == p.id }) {
		return
	}
	hosts, _ := s.ListHosts(ctx) // It returns the peers even with an error.
	for _, host := range hosts.Peers {
		if i := slices.IndexFunc(peers, func(p peerView) bool { return p.Name == host.ID }); i >= 0 {
			peers[i].Name = host.Name
		}
	}
}

func (s *Service) status(ctx context.Context, withManualSteps bool) (peer.ReaddressStatus, error) {
	peers := s.exchange(ctx, nil)
	last := s.State.get().History.last()
	record, _, err := readProgress(s.Records)
	if last.ID == "" || err != nil {
		return peer.ReaddressStatus{Phase: peer.ReaddressNone}, err
	}
	if withManualSteps {
		s.fillInNames(ctx, peers)
	}
	status := statusOf(last, peers, record)
	if withManualSteps {
		s.addManualSteps(ctx, &status, last.Mapping)
	}
	return status, nil
}

func (s *Service) cancel(ctx context.Context) (peer.ReaddressStatus, error) {
	peers := s.exchange(ctx, nil)
	h := s.State.get().History
	if len(h.Moves) == 0 || h.last().started(peers) {
		return peer.ReaddressStatus{}, errors.New("no address change is waiting to start: to undo one that has started, run `controld readdress NEW=OLD`")
	}
	for _, p := range peers {
		if p.err != nil && h.last().Peers[p.id].changes() {
			return peer.ReaddressStatus{}, fmt.Errorf("peer %s does not answer and may have moved already: start or remove it, then cancel again", p.Name)
		}
	}
	notes, err := s.publish(ctx, h.withoutLast())
	return peer.ReaddressStatus{Phase: peer.ReaddressNone, Notes: notes}, err
}

// publish stores a history and sends it to the other peers. It returns a note for each peer that does not have it.
func (s *Service) publish(ctx context.Context, h history) (notes []string, err error) {
	if err := s.State.adopt(h); err != nil {
		return nil, err
	}
	for _, p := range s.exchange(ctx, nil) {
		if h.supersedes(p.History) {
			notes = append(notes, "Peer "+p.Name+" has not stored this request. The other peers send it when they reach that peer.")
		}
	}
	if s.State.get().History.supersedes(h) {
		return nil, errors.New("another address change was requested at the same time: see `controld readdress`")
	}
	return notes, nil
}

func (s *Service) submit(ctx context.Context, request peer.ReaddressRequest) (status peer.ReaddressStatus, err error) {
	self := s.State.identity
	mapping, err := s.checkRequest(request)
	if err != nil {
		return status, err
	}
	peers := s.exchange(ctx, mapping)
	s.fillInNames(ctx, peers)
	stored := s.State.get()
	h, previous := stored.History, stored.History.last()
	replaces := previous.ID != "" && !previous.started(peers)
	if replaces {
		h = h.withoutLast()
	}
	m := newMove(mapping, h.Moves, peers, vipAfter(except(h.Moves, stored.Applied), self.ID, self.Cluster.VIP))
	objects, objectsErr := s.objectChanges(ctx, mapping)
	record, _, err := readProgress(s.Records)
	if err != nil {
		return status, err
	}
	// Objects can get old addresses again, for example from a restored namespace. Those need a new move.
	if !replaces && m.repeats(previous) && (len(objects) == 0 || !slices.Contains(record.ObjectsUpdated, previous.ID)) {
		return statusOf(previous, peers, record), nil
	}
	if status, err = s.preflight(ctx, m, peers, objects); err != nil {
		return status, err
	}
	if !slices.ContainsFunc(status.Changes, func(c peer.AddressChange) bool { return c.From != c.To }) && len(record.Nodes) == 0 {
		return status, errors.Join(errors.New("the mapping matches no peer, node, virtual IP, AddressPool or Service: write the old address first, as OLD=NEW"), objectsErr)
	}
	if replaces && !slices.Equal(mapping, previous.Mapping) {
		status.Notes = append(status.Notes, "This replaces the planned change "+strings.Join(previous.Mapping.Strings(), " ")+".")
	}
	if request.DryRun || status.Phase == peer.ReaddressPlanned {
		s.addManualSteps(ctx, &status, mapping)
	}
	if request.DryRun {
		for i := range status.Changes {
			if status.Changes[i].State != peer.AddressUnreachable {
				status.Changes[i].State = ""
			}
		}
		status.Phase, status.Waiting = peer.ReaddressNone, ""
		return status, nil
	}
	if replaces && m.repeats(previous) && maps.Equal(m.Peers, previous.Peers) {
		return status, nil
	}
	if err := ctx.Err(); err != nil { // An interrupted preflight check may have missed a peer.
		return status, err
	}
	notes, err := s.publish(ctx, h.with(m))
	status.Notes = append(status.Notes, notes...)
	return status, err
}

func (s *Service) checkRequest(request peer.ReaddressRequest) (addressmap.Mapping, error) {
	self := s.State.identity
	if self.Alone {
		return nil, peerhttp.ErrDrill
	}
	if memberAddresses(s.Raft)[self.ID] == "" {
		return nil, errors.New("this peer does not know the cluster's members: run the command on another peer")
	}
	mapping, err := addressmap.Parse(request.Mapping)
	if err != nil {
		return nil, err
	}
	return mapping, checkNetworks(mapping, self.Cluster)
}

// preflight validates a new move and lists its changes.
func (s *Service) preflight(ctx context.Context, m move, peers []peerView, objects []peer.AddressChange) (peer.ReaddressStatus, error) {
	status := statusOf(m, peers, progress{})
	if err := checkPeers(m, peers); err != nil {
		return status, err
	}
	if m.VIP.To != "" {
		status.Changes = append(status.Changes, peer.AddressChange{Kind: kindVIP, Name: "api", From: m.VIP.From, To: m.VIP.To})
	}
	hosts, err := s.ListHosts(ctx)
	if err != nil {
		status.Notes = append(status.Notes, fmt.Sprintf("The nodes are not shown, but will be updated (%v).", err))
	}
	for _, node := range hosts.Nodes {
		status.Changes = append(status.Changes, peer.AddressChange{Kind: kindNode, Name: node.Name, From: node.Address, To: m.Mapping.Translate(node.Address)})
	}
	status.Changes = append(status.Changes, objects...)
	err = checkCollisions(slices.Concat(status.Changes, s.keptAddresses(ctx, objects)))
	status.Changes = slices.DeleteFunc(status.Changes, func(c peer.AddressChange) bool { return c.Kind == kindNode && c.From == c.To })
	// The Node of a host that is long gone cannot be deleted without the API, and must not block the move.
	if _, apiErr := s.API(); err != nil && apiErr != nil {
		status.Notes = append(status.Notes, "Warning: "+err.Error()+".")
		err = checkCollisions(status.Changes)
	}
	if err != nil {
		return status, err
	}
	return status, checkVIP(ctx, m.VIP, m.Peers[s.State.identity.ID])
}

// checkVIP checks that the virtual IP is usable, provided that this host is in its final network.
func checkVIP(ctx context.Context, vip, self transition) error {
	own, err := addressmap.HostAddresses()
	if err != nil || vip.To == "" || !has(own, self.To) || !vip.changes() && !self.changes() {
		return err
	}
	address, err := netip.ParseAddr(vip.To)
	if err == nil {
		_, err = announce.Interface(address)
	}
	if err != nil {
		return fmt.Errorf("%w: map the virtual IP to a free address of the peers' network, with %s=NEW", err, vip.From)
	}
	if !vip.changes() {
		return nil
	}
	owner, err := announce.Probe(ctx, address)
	if err != nil {
		return fmt.Errorf("check whether the virtual IP %s is free: %w", address, err)
	}
	if owner != nil || has(own, vip.To) {
		return fmt.Errorf("the new virtual IP %s is in use: choose a free address with %s=NEW", address, vip.From)
	}
	return nil
}

func (s *Service) objectChanges(ctx context.Context, mapping addressmap.Mapping) ([]peer.AddressChange, error) {
	client, err := s.API()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	return updateObjects(ctx, client, mapping, true)
}

// keptAddresses returns what it can read, because a move must also work without the API.
func (s *Service) keptAddresses(ctx context.Context, changes []peer.AddressChange) []peer.AddressChange {
	client, err := s.API()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	kept, _ := keptAddresses(ctx, client, changes)
	return kept
}

func (s *Service) addManualSteps(ctx context.Context, status *peer.ReaddressStatus, mapping addressmap.Mapping) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	var objects []string
	client, err := s.API()
	if err == nil {
		objects, err = objectReferences(ctx, client, mapping)
	}
	names, namesErr := s.APINames()
	status.Manual = append(settingReferences(s.Config, names, mapping), objects...)
	if err = errors.Join(err, namesErr); err != nil {
		status.Notes = append(status.Notes, fmt.Sprintf("Load balancers and other objects with old addresses may be missing from this report: %v.", err))
	}
}
