package controlplane

import (
	"context"
	"net/http"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/reachability"
	"github.com/tripod-cluster/tripod/controlplane/internal/heartbeats"
)

// connectHeartbeats gives the leader's node controller the heartbeats that arrive at any peer.
func (p *Peer) connectHeartbeats(peerClient *http.Client) {
	p.heartbeats = heartbeats.NewRecorder()
	all := &heartbeats.Collector{Local: p.heartbeats, Client: peerClient, OtherPeers: func() (urls []string) {
		for _, m := range p.node.Members() {
			if m.ID != p.node.ID() && len(m.APIURLs) > 0 {
				urls = append(urls, m.APIURLs[0])
			}
		}
		return urls
	}}
	p.leader.NodeLiveness = &controllers.NodeLiveness{LastHeartbeat: all.LastHeartbeat, Refresh: all.Refresh, MayBeRunning: reachability.MayBeRunning}
}

// recordHeartbeats records the heartbeats that reach the API server until ctx ends.
func (p *Peer) recordHeartbeats(ctx context.Context, conf *apiserver.Config) {
	conf.ObserveHeartbeat = p.heartbeats.Record
	go p.heartbeats.Run(ctx)
}
