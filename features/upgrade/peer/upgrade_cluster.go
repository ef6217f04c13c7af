package peer

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/backup/peer/snapshots"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// upgradeClusterAdapter implements upgrade.Cluster.
type upgradeClusterAdapter struct {
	*feature.Peer
	snapshots *snapshots.Manager
}

func (u upgradeClusterAdapter) ID() uint64 { return u.Raft.ClusterID() }

// Kube returns no pods, because the Coordinator calls it at every step. It gets them from PodRows.
func (u upgradeClusterAdapter) Kube() (kubernetes.Interface, []*v1.Node, []*v1.Pod, error) {
	kube, nodes, _, err := u.API.CachedNodesAndPods()
	return kube, nodes, nil, err
}

var _ podtable.Source = upgradeClusterAdapter{}

func (u upgradeClusterAdapter) PodRows() ([]*podtable.Row, error) {
	_, _, pods, err := u.API.CachedNodesAndPods()
	return pods, err
}

// Snapshot takes a snapshot and returns its path and host, for display.
func (u upgradeClusterAdapter) Snapshot() (string, error) {
	f, err := u.snapshots.SaveCurrent(context.Background())
	if err != nil {
		return "", err
	}
	return filepath.Join(u.Config.SnapshotDirectory, f.Name) + " on " + u.Identity.Name, nil
}

// maxHealthyRaftLag is the number of Raft entries by which a peer may lag under load and still count as healthy.
const maxHealthyRaftLag = 1000

func (u upgradeClusterAdapter) Peers(ctx context.Context) (members []upgrade.Member) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s := u.Raft.Status(ctx)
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
	for _, m := range u.Raft.Members() {
		if m.Name != name || len(m.APIURLs) == 0 {
			continue
		}
		return hostclient.GetText(ctx, hostapi.Endpoint{Client: u.Hosts.Peers, URL: m.APIURLs[0]}, path)
	}
	return "", fmt.Errorf("%s is not a peer", name)
}
