package peer

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/features/security/authorities"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// requestTimeout limits a request that reads or changes the cluster's CIDRs, which needs a quorum.
const requestTimeout = 20 * time.Second

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	Status(ctx context.Context) raftfsm.Status
}

// Manager serves the cluster's pod and Service CIDRs and applies changes to them. All fields are required.
type Manager struct {
	Identity   peer.Identity
	StateDir   string
	Raft       Raft
	ReadIndex  func(context.Context) error
	Operations *operations.Registry
	// Rotator gives access to the sealed document, which holds the CIDRs, and to the peers' reports.
	Rotator          *authorities.CARotator
	Client           func() (kubernetes.Interface, error)
	NodeCertificates func(context.Context) ([]securityapi.Certificates, error)
	Log              *slog.Logger
}

// Routes returns the routes of `controld networks`, and those that other hosts call.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(peerapi.NetworksRoute, hostapi.NoRequest(m.currentNetworks)),
		hostapi.Handle(networksapi.NetworksRoute, hostapi.NoRequest(m.networksStatus)),
		hostapi.Handle(networksapi.AddFamilyRoute, hostapi.NoResponse(m.addIPFamily)),
		hostapi.Handle(networksapi.ExpandPodNetworkRoute, hostapi.NoResponse(func(ctx context.Context, q networksapi.ExpandRequest) error {
			return m.expandPods(ctx, q.Pods)
		})),
	}
}

// currentNetworks returns the cluster's current CIDRs, which may have grown since this process started. The
// read is linearizable, because a stale response would remove the new addresses from a node.
func (m *Manager) currentNetworks(ctx context.Context) (networks.Networks, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := m.ReadIndex(ctx); err != nil {
		return networks.Networks{}, fmt.Errorf("read the cluster's networks: %w: see `controld status`", err)
	}
	n, err := m.storedNetworks()
	if err != nil {
		return networks.Networks{}, fmt.Errorf("read the cluster's networks: %w: see `controld status`", err)
	}
	return n, nil
}

// peerState is a peer's reachability and the CIDRs that it serves.
type peerState struct {
	name      string
	reachable bool
	networks  networks.Networks // empty until the peer has reported them
}

// peerStates returns the state of every peer, sorted by name.
func (m *Manager) peerStates(ctx context.Context) ([]peerState, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	reports, err := m.Rotator.Reports()
	if err != nil {
		return nil, err
	}
	var out []peerState
	for _, status := range m.Raft.Status(ctx).Peers {
		s := peerState{name: status.Member.Name, reachable: status.Reachable}
		if i := slices.IndexFunc(reports, func(r authorities.Report) bool { return r.ID == status.Member.ID.String() }); i >= 0 {
			s.networks = reports[i].Networks
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b peerState) int { return strings.Compare(a.name, b.name) })
	return out, nil
}

func (m *Manager) networksStatus(ctx context.Context) (s networksapi.NetworksStatus, err error) {
	if s.Networks, err = m.currentNetworks(ctx); err != nil {
		return s, err
	}
	peers, err := m.peerStates(ctx)
	if err != nil {
		return s, err
	}
	for _, o := range peers {
		if (len(s.Networks.Pods) > 1 || len(o.networks.Pods) > 0) && !o.networks.Equal(s.Networks) {
			s.Waiting = append(s.Waiting, "peer "+o.name)
		}
	}
	client, err := m.Client()
	if err != nil {
		return s, err
	}
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return s, fmt.Errorf("list nodes: %w", err)
	}
	for i := range nodes.Items {
		node := &nodes.Items[i]
		entry := networksapi.NodeNetworks{Name: node.Name, Blocks: node.Spec.PodCIDRs}
		for _, a := range node.Status.Addresses {
			if a.Type == corev1.NodeInternalIP {
				entry.Addresses = append(entry.Addresses, a.Address)
			}
		}
		if s.Nodes = append(s.Nodes, entry); len(entry.Blocks) < len(s.Networks.Pods) {
			s.Waiting = append(s.Waiting, "node "+node.Name)
		}
	}
	return s, nil
}

// addIPFamily adds a second IP family to the sealed document. It is idempotent.
func (m *Manager) addIPFamily(ctx context.Context, q networksapi.FamilyRequest) error {
	grow := func(current networks.Networks) (networks.Networks, error) {
		return current.AddFamily(q.Family, q.Ranges)
	}
	return m.change(ctx, grow, m.validateNewCIDRs)
}

// validateNewCIDRs rejects new CIDRs that are too small, overlap a network of this host, or cannot be applied by every peer and
// node. Adding an IP family cannot be undone.
func (m *Manager) validateNewCIDRs(ctx context.Context, current, grown networks.Networks) error {
	added := grown.Secondary()
	peers, err := m.peerStates(ctx)
	if err != nil {
		return err
	}
	nodes, err := m.NodeCertificates(ctx)
	if err != nil {
		return err
	}
	var behind []string
	for _, s := range peers {
		if !s.reachable {
			behind = append(behind, "peer "+s.name)
		}
	}
	for _, n := range nodes {
		if n.Certificates == nil { // It runs kubelet, or its noded has not started yet.
			behind = append(behind, "node "+n.Name)
		}
	}
	if len(behind) > 0 {
		return fmt.Errorf("these hosts are down or do not run noded, so they cannot add an IP family: %s: start them, or remove them, then run this again", strings.Join(behind, ", "))
	}
	if err := checkRolloutFinished(peers, current); err != nil {
		return err
	}
	pods := added.Pods[0]
	if room := 1 << (networks.BlockBits(pods) - pods.Bits()); room < len(nodes) {
		return fmt.Errorf("the cluster CIDR %s has room for only %d of the %d nodes, which need a /%d each: choose a larger CIDR", pods, room, len(nodes), networks.BlockBits(pods))
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("list this host's addresses: %w", err)
	}
	for _, a := range own {
		if used, err := netip.ParsePrefix(a.String()); err == nil {
			if err := added.CheckOverlap("a network of this host", used); err != nil {
				return err
			}
		}
	}
	return nil
}

// Feature rolls out changes of the cluster's networks. It passes nextStart to Run.
func (m *Manager) Feature(nextStart func() error) feature.Feature {
	return feature.Feature{
		Tasks:        []feature.Task{{Name: "networks", Run: func(ctx context.Context) error { return m.Run(ctx, nextStart) }}},
		Routes:       m.Routes(),
		NodeSettings: m.AddNodeSettings,
		Operations:   feature.Operations{operation.NetworkChange: m.Unfinished},
	}
}
