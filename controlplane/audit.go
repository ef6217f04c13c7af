package controlplane

import (
	"context"

	"github.com/tripod-cluster/tripod/controlplane/internal/security/cis"
	"github.com/tripod-cluster/tripod/controlplane/kubeconfig"
	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// auditCIS answers `controld audit cis` on the admin socket.
func (p *Peer) auditCIS(ctx context.Context) (peer.AuditReport, error) {
	client, _, pods, err := p.api.CachedNodesAndPods()
	if err != nil {
		return peer.AuditReport{}, err
	}
	auditor := cis.Auditor{PKI: p.pkiDir(), Client: client, Pods: pods, Peers: map[string][]string{}}
	for _, member := range p.node.Members() {
		auditor.Peers[member.Name] = member.APIURLs
	}
	return auditor.Run(ctx)
}

func (p *Peer) inspectForCIS(ctx context.Context) (*cis.PeerState, error) {
	client, err := p.api.Client()
	if err != nil {
		return nil, err
	}
	options, err := p.api.Server().EffectiveOptions(ctx)
	if err != nil {
		return nil, err
	}
	inspector := cis.PeerInspector{
		StateDir: p.cfg.StateDir, PKI: p.pkiDir(), Kubeconfigs: []string{peer.AdminKubeconfig, kubeconfig.BreakGlassPath},
		Address: p.id.Address, APIPort: p.cfg.APIPort, EtcdPort: p.cfg.EtcdPort, RaftPort: p.cfg.PeerPort,
		Store: p.store, Client: client, Options: options, LeaderTasks: p.leader.Status, ControllerConfig: p.leader.ControllerConfig,
	}
	return inspector.Inspect(ctx)
}
