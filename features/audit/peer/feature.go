// Package peer searches the audit logs of all peers, and keeps the custom resources in the auditor's role.
package peer

import (
	"context"

	"k8s.io/client-go/metadata"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Feature serves the search on every peer, and maintains the role on the leader.
func Feature(p *feature.Peer) feature.Feature {
	s := searcher{
		name: p.Identity.Name, path: p.Config.AuditLog, target: p.Hosts.Target, turn: make(chan struct{}, 1),
		peers: func() []hostclient.Host { return hostclient.Peers(p.Raft.Members(), p.Raft.ID(), p.Config.APIPort) },
	}
	role := &roleWriter{api: p.API, log: p.Log}
	return feature.Feature{
		Routes:      []hostapi.Handler{hostapi.Handle(auditapi.SearchRoute, s.searchAll), hostapi.Handle(auditapi.LocalSearchRoute, s.searchLocal)},
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("auditor-role", role.run)},
		ConnectAPI: func(_ context.Context, server feature.APIServer) (err error) {
			role.metadata, err = metadata.NewForConfig(server.LoopbackConfig())
			return err
		},
	}
}
