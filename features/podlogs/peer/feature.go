// Package peer authorizes searches of container logs, merges the nodes' answers, and identifies pods for the nodes.
package peer

import (
	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/store"
)

// nodeCallsPerSecond bounds the CPU that searches take from a peer, because each call needs a TLS handshake.
const nodeCallsPerSecond = 1000

type server struct {
	client func() (kubernetes.Interface, error)
	store  *store.Store
	nodes  func() ([]*corev1.Node, bool)
	target hostclient.TargetFunc

	slots     podlogs.Slots
	nodeCalls *rate.Limiter
	tickets   podlogsapi.Tickets
}

// Feature serves the routes on every peer.
func Feature(p *feature.Peer) feature.Feature {
	return feature.Feature{Routes: newServer(p.API.Client, p.Store, p.SyncedNodes, p.Hosts.Target).routes()}
}

func newServer(client func() (kubernetes.Interface, error), local *store.Store, nodes func() ([]*corev1.Node, bool), target hostclient.TargetFunc) *server {
	return &server{
		client: client, store: local, nodes: nodes, target: target, tickets: podlogsapi.NewTickets(),
		slots: podlogs.Slots{Total: 8, PerNamespace: 2}, nodeCalls: rate.NewLimiter(nodeCallsPerSecond, 2*nodeCallsPerSecond),
	}
}

func (s *server) routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.HandleRaw(podlogsapi.SearchRoute, s.serveSearch), hostapi.HandleRaw(podlogsapi.FollowRoute, s.serveSearch),
		hostapi.Handle(podlogs.IdentityRoute, s.identify),
	}
}
