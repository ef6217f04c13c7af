package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// searchTimeout limits each search of the API objects.
	searchTimeout = 20 * time.Second
)

var errNotRejoined = errors.New("the peer has not rejoined since the restore")

// Service serves `controld readdress` on the admin socket. It needs no quorum. All fields except CheckCeph are required.
type Service struct {
	State *State
	Raft  Raft
	// Config is feature.Peer.CurrentConfig.
	Config     func() (peer.Config, <-chan struct{})
	Records    records.Store
	Operations *operations.Registry
	ListHosts  func(context.Context) (hostclient.Hosts, error)
	// API returns a client, or an error while the API is not ready.
	API func() (dynamic.Interface, error)
	// APINames returns the extra names and addresses of the API certificate.
	APINames func() ([]string, error)
	// CheckCeph returns an error if Ceph's daemons use the old address of one of the hosts.
	CheckCeph func(ctx context.Context, hosts []readdressapi.AddressChange) error
}

// Routes returns the routes of `controld readdress`.
func (s *Service) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(readdressapi.ReaddressStatusRoute, func(ctx context.Context, q readdressapi.ReaddressQuery) (readdressapi.ReaddressStatus, error) {
			return s.status(ctx, q.Manual)
		}),
		hostapi.Handle(readdressapi.ReaddressRoute, func(ctx context.Context, q readdressapi.ReaddressRequest) (readdressapi.ReaddressStatus, error) {
			s.State.requestMu.Lock()
			defer s.State.requestMu.Unlock()
			return s.submit(ctx, q)
		}),
		hostapi.Handle(readdressapi.CancelReaddressRoute, func(ctx context.Context, _ hostapi.None) (readdressapi.ReaddressStatus, error) {
			s.State.requestMu.Lock()
			defer s.State.requestMu.Unlock()
			return s.cancel(ctx)
		}),
	}
}

// exchange brings the history of all reachable peers up to date, and returns their reports. A peer that has not rejoined
// after a restore is listed as unreachable if the last move waits for it.
func (s *Service) exchange(ctx context.Context, proposed addressmap.Mapping) []peerView {
	peers := s.State.exchangeWithAll(ctx, s.Raft, s.Raft.Members(), proposed)
	last := s.State.get().History.last()
	for _, member := range s.Raft.Expected() {
		id, address := member.ID.String(), hostport.Host(member.PeerAddr)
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

func (s *Service) status(ctx context.Context, withManualSteps bool) (readdressapi.ReaddressStatus, error) {
	peers := s.exchange(ctx, nil)
	last := s.State.get().History.last()
	record, _, err := readProgress(s.Records)
	if last.ID == "" || err != nil {
		return readdressapi.ReaddressStatus{Phase: readdressapi.ReaddressNone}, err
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

func (s *Service) submit(ctx context.Context, request readdressapi.ReaddressRequest) (status readdressapi.ReaddressStatus, err error) {
	self := s.State.identity
	mapping, err := s.checkRequest(request)
	if err != nil {
		return status, err
	}
	peers := s.exchange(ctx, mapping)
	s.fillInNames(ctx, peers)
	stored := s.State.get()
	h, previous := stored.History, stored.History.last()
	if !request.DryRun && previous.isCancelledBy(mapping, peers) {
		return s.cancel(ctx)
	}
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
	if replaces && previous.isCancellation() && m.repeats(h.last()) && !request.DryRun { // This resumes the cancelled move.
		status = statusOf(h.last(), peers, record)
		status.Notes, err = s.start(ctx, h, peers)
		return status, err
	}
	// Objects can get old addresses again, for example from a restored namespace. Those need a new move.
	if !replaces && m.repeats(previous) && !m.VIP.changes() && (len(objects) == 0 || !slices.Contains(record.ObjectsUpdated, previous.ID)) {
		return statusOf(previous, peers, record), nil
	}
	if err := checkPartialReturn(m, h.last(), peers); err != nil {
		return status, err
	}
	if status, err = s.preflight(ctx, &m, peers, objects); err != nil {
		return status, err
	}
	if !slices.ContainsFunc(status.Changes, func(c readdressapi.AddressChange) bool { return c.From != c.To }) && len(record.Nodes) == 0 {
		return status, errors.Join(errors.New("the mapping matches no peer, node, virtual IP, AddressPool or Service: write the old address first, as OLD=NEW"), objectsErr)
	}
	if err := s.checkCeph(ctx, &status, peers); err != nil {
		return status, err
	}
	if replaces && !slices.Equal(mapping, previous.Mapping) {
		status.Notes = append(status.Notes, "This replaces the planned change "+previous.String()+".")
	}
	if request.DryRun || status.Phase == readdressapi.ReaddressPlanned {
		s.addManualSteps(ctx, &status, mapping)
	}
	if request.DryRun {
		for i := range status.Changes {
			if status.Changes[i].State != readdressapi.AddressUnreachable {
				status.Changes[i].State = ""
			}
		}
		status.Phase, status.Waiting = readdressapi.ReaddressNone, ""
		if hasLostAddress(peers) {
			return status, nil
		}
		return status, s.Operations.Check(ctx, operation.Readdress)
	}
	if replaces && m.repeats(previous) && maps.Equal(m.Peers, previous.Peers) {
		return status, nil
	}
	if err := ctx.Err(); err != nil { // An interrupted preflight check may have missed a peer.
		return status, err
	}
	notes, err := s.start(ctx, h.with(m), peers)
	status.Notes = append(status.Notes, notes...)
	return status, err
}

func (s *Service) checkRequest(request readdressapi.ReaddressRequest) (addressmap.Mapping, error) {
	self := s.State.identity
	if self.Alone {
		return nil, peer.ErrDrill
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

// preflight validates a new move, lists its changes, and sets its ReverseExceptions.
func (s *Service) preflight(ctx context.Context, m *move, peers []peerView, objects []readdressapi.AddressChange) (readdressapi.ReaddressStatus, error) {
	status := statusOf(*m, peers, progress{})
	if err := checkPeers(*m, peers); err != nil {
		return status, err
	}
	if m.VIP.To != "" {
		status.Changes = append(status.Changes, readdressapi.AddressChange{Kind: kindVIP, Name: "api", From: m.VIP.From, To: m.VIP.To})
	}
	hosts, err := s.ListHosts(ctx)
	if err != nil {
		status.Notes = append(status.Notes, fmt.Sprintf("The nodes are not shown, but will be updated (%v).", err))
	}
	for _, node := range hosts.Nodes {
		status.Changes = append(status.Changes, readdressapi.AddressChange{Kind: kindNode, Name: node.Name, From: node.Address, To: m.Mapping.Translate(node.Address)})
	}
	status.Changes = append(status.Changes, objects...)
	err = checkCollisions(slices.Concat(status.Changes, s.keptAddresses(ctx, objects)))
	var inUse []string
	for _, c := range status.Changes {
		// Once the hosts have moved, a node may have registered its new address already.
		if c.From != c.To || c.Kind != kindNode || status.Phase == readdressapi.ReaddressPlanned {
			inUse = append(inUse, c.From)
		}
	}
	status.Changes = slices.DeleteFunc(status.Changes, func(c readdressapi.AddressChange) bool { return c.Kind == kindNode && c.From == c.To })
	// The Node of a host that is long gone cannot be deleted without the API, and must not block the move.
	if _, apiErr := s.API(); err != nil && apiErr != nil {
		status.Notes = append(status.Notes, "Warning: "+err.Error()+".")
		err = checkCollisions(status.Changes)
	}
	if err != nil {
		return status, err
	}
	own, addressErr := s.State.hostAddresses()
	subnets, subnetErr := addressmap.HostSubnets()
	if err := errors.Join(addressErr, subnetErr); err != nil {
		return status, err
	}
	pools := s.poolRanges(ctx)
	m.ReverseExceptions = m.Mapping.ReverseExceptions(append(inUse, pools...))
	status.Notes = append(status.Notes, subnetWarnings(*m, peers, pools, subnets)...)
	return status, checkVIP(ctx, m.VIP, m.Peers[s.State.identity.ID], peers, own)
}

// poolRanges returns the ranges of the AddressPools, as far as it can read them.
func (s *Service) poolRanges(ctx context.Context) (ranges []string) {
	if client, err := s.API(); err == nil {
		ctx, cancel := context.WithTimeout(ctx, searchTimeout)
		defer cancel()
		_ = eachObject(ctx, client, addressPools, func(object *unstructured.Unstructured) { // A move must also work without the API.
			listed, _, _ := unstructured.NestedStringSlice(object.Object, "spec", "addresses")
			ranges = append(ranges, listed...)
		})
	}
	slices.Sort(ranges)
	return slices.Compact(ranges)
}

func (s *Service) objectChanges(ctx context.Context, mapping addressmap.Mapping) ([]readdressapi.AddressChange, error) {
	client, err := s.API()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	return updateObjects(ctx, client, mapping, true)
}

// keptAddresses returns what it can read, because a move must also work without the API.
func (s *Service) keptAddresses(ctx context.Context, changes []readdressapi.AddressChange) []readdressapi.AddressChange {
	client, err := s.API()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	kept, _ := keptAddresses(ctx, client, changes)
	return kept
}

func (s *Service) addManualSteps(ctx context.Context, status *readdressapi.ReaddressStatus, mapping addressmap.Mapping) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	var objects []string
	client, err := s.API()
	if err == nil {
		objects, err = objectReferences(ctx, client, mapping)
	}
	names, namesErr := s.APINames()
	config, _ := s.Config()
	status.Manual = append(settingReferences(config, names, mapping), objects...)
	if err = errors.Join(err, namesErr); err != nil {
		status.Notes = append(status.Notes, fmt.Sprintf("Load balancers and other objects with old addresses may be missing from this report: %v.", err))
	}
}
