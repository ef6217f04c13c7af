package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/internal/records"
)

// sync grants or renews the lease of a node.
func (m *Manager) sync(ctx context.Context, node string, request fencing.SyncRequest) (fencing.SyncResponse, error) {
	m.contacts.update(node, func(c *contact) { c.requested = time.Now() })
	if !m.cachesSynced() {
		return fencing.SyncResponse{}, errNotReady
	}
	var response fencing.SyncResponse
	err := records.Retry(func() (err error) {
		response, err = m.trySync(ctx, node, request)
		return err
	})
	return response, err
}

func (m *Manager) trySync(ctx context.Context, name string, request fencing.SyncRequest) (response fencing.SyncResponse, err error) {
	if err := m.cfg.Records.ReadIndex(ctx); err != nil {
		return response, fmt.Errorf("read the fencing lease: %w", err)
	}
	current, _, err := m.leases.settings()
	if err != nil {
		return response, err
	}
	stored := m.leases.get(name)
	node, err := m.nodeFor(ctx, name, stored)
	if err = errors.Join(err, stored.err); err != nil {
		return response, err
	}
	n := m.leaseOf(node)
	if n.version != stored.version {
		return response, records.ErrChanged
	}
	if held, err := m.heldByOperator(ctx, n, current); err != nil {
		return response, err
	} else if held {
		request.CleanedUp = ""
	}
	now := time.Now()
	pool, changing := m.witnesses.get(func() *witnessPool { return newWitnessPool(m.allNodes(), m.cfg.PeerMatcher()) })
	avoided := updateAvoided(n.record, request.Report.Unresponsive, pool, now)
	lease, write, err := fencing.Sync(n.Lease, request, pool.choose(node, n.Lease.Witnesses, avoided, now), rand.Text())
	if err != nil {
		return response, err
	}
	if write {
		n.record = record{Format: format, Cluster: m.cfg.ClusterID(), NodeUID: node.UID, Epoch: current.Epoch, Lease: lease, Avoided: avoided}
		if err = m.write(ctx, n); errors.Is(err, rpctypes.ErrGRPCNoSpace) {
			lease, err = m.grantUnrecorded(ctx, stored, request, lease)
		}
		if err != nil {
			return response, err
		}
	}
	response = fencing.SyncResponse{Lease: lease, Enabled: current.Enabled, LeaseTime: current.leaseTime()}
	// The shorter intervals grow with the cluster, which bounds the rate of writes.
	switch {
	case lease.State != fencing.Active || lease.ID != request.Lease || lease.WitnessVersion != request.WitnessVersion:
		response.SyncAfterSeconds = 1
	case changing:
		response.SyncAfterSeconds = max(2, pool.nodes/100)
	case !pool.complete() || len(avoided) > 0:
		response.SyncAfterSeconds = max(5, pool.nodes/2)
	}
	response.SyncAfterSeconds = min(response.SyncAfterSeconds, int(fencing.SyncInterval.Seconds()))
	return response, nil
}

// nodeFor returns a Node from the cache if it matches the stored record, and otherwise from the API. A cache that is
// behind must not make a valid record look void.
func (m *Manager) nodeFor(ctx context.Context, name string, stored entry) (*corev1.Node, error) {
	api := m.api.Load()
	if node, err := api.nodes.Lister().Get(name); err == nil && (stored.NodeUID == "" || stored.NodeUID == node.UID) {
		return node, nil
	}
	return api.client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
}
