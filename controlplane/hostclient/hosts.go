package hostclient

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// Role says which daemon a Host stands for. A machine that runs both daemons is listed once in each role.
type Role string

// The roles of a host.
const (
	RolePeer Role = "peer"
	RoleNode Role = "node"
)

const defaultKubeletPort = 10250

// Host is the endpoint of one daemon.
type Host struct {
	Role Role   `json:"role"`
	Name string `json:"name"`
	// Address has no port. Certificates are verified by name, so a caller may replace it with a host's new address.
	Address string `json:"address"`
	// Port is a peer's API port or a node's kubelet port.
	Port int `json:"port"`
	// ID is a peer's Raft ID, and Self is set for the local peer.
	ID   string `json:"id,omitempty"`
	Self bool   `json:"self,omitempty"`
	// Node is a node's object. It may be shared with a cache, and must not be modified.
	Node *corev1.Node `json:"-"`
}

// Hosts holds a cluster's peers and nodes, each sorted by name.
type Hosts struct {
	Peers []Host `json:"peers"`
	Nodes []Host `json:"nodes"`
}

// Raft is the part of raftfsm.Node that a Directory uses.
type Raft interface {
	ID() raftfsm.PeerID
	Members() []raftfsm.Member
	LocalState(context.Context) (*raftfsm.Offline, error)
}

// Directory lists the hosts that a running peer knows.
type Directory struct {
	Raft Raft
	// APIPort is assumed for a peer that has not published its API URL.
	APIPort int
	// CachedNodes returns the API server's Nodes, or false if its cache has not synced.
	CachedNodes func() ([]*corev1.Node, bool)
}

// List returns the hosts. Before the API server has started, it replays the Raft log into a temporary store, so it
// should not be called periodically. It returns the peers even together with an error.
func (d Directory) List(ctx context.Context) (Hosts, error) {
	hosts := Hosts{Peers: Peers(d.Raft.Members(), d.Raft.ID(), d.APIPort)}
	if nodes, synced := d.CachedNodes(); synced {
		hosts.Nodes = Nodes(nodes)
		return hosts, nil
	}
	state, err := d.Raft.LocalState(ctx)
	if err != nil {
		return hosts, fmt.Errorf("list the nodes: %w", err)
	}
	return FromState(state, d.APIPort)
}

// FromState returns the hosts in a state from raftfsm.ReadOffline or raftfsm.Node.LocalState. It returns the peers even
// together with an error.
func FromState(state *raftfsm.Offline, apiPort int) (Hosts, error) {
	nodes, err := storedNodes(state.Store)
	return Hosts{Peers: Peers(state.Members, state.ID, apiPort), Nodes: Nodes(nodes)}, err
}

func storedNodes(s *store.Store) ([]*corev1.Node, error) {
	stored, err := s.Range(&pb.RangeRequest{Key: []byte("/registry/minions/"), RangeEnd: []byte("/registry/minions0")})
	if err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	var nodes []*corev1.Node
	for _, kv := range stored.Kvs {
		node := &corev1.Node{}
		if _, _, err := scheme.Codecs.UniversalDeserializer().Decode(kv.Value, nil, node); err != nil {
			return nodes, fmt.Errorf("decode %s, which may be encrypted: %w", kv.Key, err)
		}
		nodes = append(nodes, node)
	}
	return nodes, nil
}

// Peers converts Raft members to hosts, sorted by name. A member whose name is unknown is named by its address.
func Peers(members []raftfsm.Member, self raftfsm.PeerID, apiPort int) []Host {
	var hosts []Host
	for _, m := range members {
		address := hostport.Host(m.PeerAddr)
		hosts = append(hosts, Host{
			Role: RolePeer, Name: cmp.Or(m.Name, address), Address: address, Port: cmp.Or(publishedPort(m), apiPort),
			ID: m.ID.String(), Self: m.ID == self,
		})
	}
	return sortedByName(hosts)
}

// publishedPort returns the port of a member's API URL, or 0 if there is none.
func publishedPort(m raftfsm.Member) int {
	for _, text := range m.APIURLs {
		if u, err := url.Parse(text); err == nil {
			port, _ := strconv.Atoi(u.Port())
			return port
		}
	}
	return 0
}

// Nodes converts Nodes to hosts, sorted by name.
func Nodes(nodes []*corev1.Node) []Host {
	var hosts []Host
	for _, node := range nodes {
		hosts = append(hosts, ForNode(node))
	}
	return sortedByName(hosts)
}

// ForNode returns the endpoint of a Node's kubelet API.
func ForNode(node *corev1.Node) Host {
	port := cmp.Or(int(node.Status.DaemonEndpoints.KubeletEndpoint.Port), defaultKubeletPort)
	return Host{Role: RoleNode, Name: node.Name, Address: nodeAddress(node), Port: port, Node: node}
}

// nodeAddress returns the address that the API server uses for a node.
func nodeAddress(node *corev1.Node) string {
	for _, kind := range []corev1.NodeAddressType{corev1.NodeInternalIP, corev1.NodeExternalIP, corev1.NodeHostName} {
		for _, a := range node.Status.Addresses {
			if a.Type == kind {
				return a.Address
			}
		}
	}
	return ""
}

func sortedByName(hosts []Host) []Host {
	slices.SortFunc(hosts, func(a, b Host) int { return cmp.Compare(a.Name, b.Name) })
	return hosts
}
