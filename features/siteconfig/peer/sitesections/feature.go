// Package sitesections is a peer's part of package sections. It serves the facts and the address pools that no other command
// reads or sets, and the leader does the work that has waited for hosts.
package sitesections

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// readTimeout covers the first seconds of a new cluster, in which its caches and the AddressPool CRD appear.
const readTimeout = 30 * time.Second

// Feature serves the routes of package sections. document returns the sealed document, and admin is this peer's admin socket.
func Feature(p *feature.Peer, document func() (*seal.Contents, error), admin hostapi.Target) feature.Feature {
	work := &deferredWork{
		records: p.Records, clusterID: func() uint64 { return p.Raft.ClusterID() }, admin: admin, log: p.Log,
		nodes: func() (map[string]bool, bool) { return readyNodes(p) },
	}
	pools := poolServer{api: p.API}
	directories := directoryChecker{
		peers:  func() []hostclient.Host { return hostclient.Peers(p.Raft.Members(), p.Raft.ID(), p.Config.APIPort) },
		target: func(h hostclient.Host) hostapi.Target { return p.Hosts.Target(h) },
	}
	return feature.Feature{
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("site-file", work.lead)},
		Routes: []hostapi.Handler{
			hostapi.Handle(sections.FactsRoute, hostapi.NoRequest(func(ctx context.Context) (sections.Facts, error) { return facts(ctx, p, document, work) })),
			hostapi.Handle(sections.PoolsRoute, hostapi.NoRequest(pools.list)),
			hostapi.Handle(sections.SetPoolRoute, hostapi.NoResponse(pools.set)),
			hostapi.Handle(sections.DeferRoute, hostapi.NoResponse(work.replace)),
			hostapi.Handle(sections.CheckDirectoryRoute, directories.check),
		},
		Warnings: work.warnings,
	}
}

func readyNodes(p *feature.Peer) (ready map[string]bool, synced bool) {
	nodes, synced := p.SyncedNodes()
	ready = make(map[string]bool, len(nodes))
	for _, node := range nodes {
		ready[node.Name] = kubenode.IsReady(node)
	}
	return ready, synced
}

func facts(ctx context.Context, p *feature.Peer, document func() (*seal.Contents, error), work *deferredWork) (f sections.Facts, _ error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if !delay.Until(ctx, 100*time.Millisecond, func() (synced bool) {
		f.Nodes, synced = readyNodes(p)
		return synced
	}) {
		return f, errors.New("this peer does not know the nodes yet: see `controld status`")
	}
	if err := p.Records.ReadIndex(ctx); err != nil {
		return f, fmt.Errorf("%w: see `controld status`", err)
	}
	generations, err := p.PKI.Generations()
	if err != nil {
		return f, err
	}
	doc, err := document()
	if err != nil {
		return f, err
	}
	if doc != nil { // This peer's files follow it with a delay.
		generations = doc.Authorities
	}
	f.VirtualIP, f.NodePortRange = p.Identity.Cluster.VIP, p.Identity.Cluster.NodePortRange
	f.APINames, f.TokenAlgorithm = generations[0].Bundle.APINames, generations[0].Bundle.TokenAlgorithm()
	stored, err := work.read()
	f.Deferred = stored.Work
	return f, err
}
