package artifacts

import (
	"context"
	"fmt"
	"net/http"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/internal/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/internal/localapi"
	"github.com/tripod-cluster/tripod/controlplane/internal/operations"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// upgradeClusterAdapter implements upgrade.Cluster.
type upgradeClusterAdapter struct {
	raft         Raft
	api          *localapi.Handle
	peerClient   *http.Client
	takeSnapshot func() (string, error)
}

func (u upgradeClusterAdapter) ID() uint64 { return u.raft.ClusterID() }

func (u upgradeClusterAdapter) Kube() (kubernetes.Interface, []*v1.Node, []*v1.Pod, error) {
	return u.api.CachedNodesAndPods()
}

func (u upgradeClusterAdapter) Snapshot() (string, error) { return u.takeSnapshot() }

// maxHealthyRaftLag is the number of Raft entries by which a peer may lag under load and still count as healthy.
const maxHealthyRaftLag = 1000

func (u upgradeClusterAdapter) Peers(ctx context.Context) (members []upgrade.Member) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s := u.raft.Status(ctx)
	for _, o := range s.Peers {
		m := upgrade.Member{Host: upgrade.Host{Role: upgrade.Peer, Name: o.Member.Name}, Addresses: []string{hostport.Host(o.Member.PeerAddr)}, Kubernetes: o.Version, Leader: o.Member.ID == s.Leader}
		switch m.Unwell = operations.PeerHealth(o).Problem; {
		case m.Unwell != "":
		case !o.Member.Voter || o.Lag > maxHealthyRaftLag:
			m.Unwell = "has not caught up"
		default:
			if _, err := u.getFromPeer(ctx, m.Name, "/readyz"); err != nil {
				m.Unwell = "is not ready: " + err.Error()
			}
		}
		members = append(members, m)
	}
	return members
}

func (u upgradeClusterAdapter) Metrics(ctx context.Context, name string) (string, error) {
	return u.getFromPeer(ctx, name, "/metrics")
}

func (u upgradeClusterAdapter) getFromPeer(ctx context.Context, name, path string) (string, error) {
	for _, m := range u.raft.Members() {
		if m.Name != name || len(m.APIURLs) == 0 {
			continue
		}
		return hostclient.GetText(ctx, hostapi.Endpoint{Client: u.peerClient, URL: m.APIURLs[0]}, path)
	}
	return "", fmt.Errorf("%s is not a peer", name)
}
