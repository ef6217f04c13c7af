package peer

import (
	"context"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/cephnode"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	clientCheckInterval = 10 * time.Second
	// clientRetryInterval keeps a host that cannot install the packages from running apt all the time.
	clientRetryInterval = 10 * time.Minute
)

// leadClients installs Ceph's client on the nodes that have joined after the setup, or were down during it.
func (m *Manager) leadClients(ctx context.Context) error {
	attempts := clientAttempts{}
	install := func(ctx context.Context, h hostclient.Host) (hostapi.None, error) {
		return callNode(ctx, m, h.Node, cephapi.InstallRoute, cephapi.InstallRequest{})
	}
	for delay.Sleep(ctx, clientCheckInterval) {
		if _, err := m.connection(); err != nil {
			continue
		}
		nodes, _ := m.SyncedNodes()
		due := attempts.due(nodes, time.Now())
		if len(due) == 0 || m.Operations.Check(ctx, operation.StorageChange) != nil { // An upgrade also runs apt.
			continue
		}
		for _, r := range hostclient.FanOut(ctx, hostclient.Nodes(due), hostclient.Limits{Concurrency: 16, Timeout: installTimeout}, install) {
			attempts[r.Host.Node.UID] = time.Now()
			if r.Err != nil { // The node has a warning of its own.
				m.Log.Warn("cannot install Ceph's client", "node", r.Host.Name, "err", r.Err)
			}
		}
	}
	return nil
}

// clientAttempts has the end of each node's last installation.
type clientAttempts map[types.UID]time.Time

// due returns the Ready nodes without the client that have had no recent attempt.
func (a clientAttempts) due(nodes []*corev1.Node, now time.Time) (due []*corev1.Node) {
	maps.DeleteFunc(a, func(_ types.UID, at time.Time) bool { return now.Sub(at) >= clientRetryInterval })
	for _, node := range nodes {
		if _, tried := a[node.UID]; !tried && kubenode.IsReady(node) && !cephnode.HasClient(node) {
			due = append(due, node)
		}
	}
	return due
}
