package controlplane

import (
	"context"
	"slices"

	"github.com/tripod-cluster/tripod/controlplane/internal/security/hardening"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/security"
	"github.com/tripod-cluster/tripod/internal/security/podsecurity"
)

// connectSecurity gives the manager of the security settings its dependencies. The manager is created before them,
// because they read the active settings.
func (p *Peer) connectSecurity(o Options) {
	p.artifacts.Upgrades.PKI = p.pkiDir()
	p.security.Connect(hardening.Dependencies{
		Version: p.version, Records: records.Store{Local: p.store, Proposer: p.writes}, Raft: p.node,
		Ready: p.readiness.Ready, Kube: p.api.CachedNodesAndPods, Operations: p.operations, OutdatedHosts: p.outdatedHosts,
		AdmissionConfig: p.cfg.AdmissionConfig, PodSecurityDisabled: slices.Contains(p.cfg.DisableAdmissionPlugins, podsecurity.Plugin),
		CheckNextStart: func(s security.Settings) error { return p.checkNextStartWith(s, o) },
		PrepareAPI:     p.prepareAPIForHardening, HasRecoveryKey: p.hasRecoveryKey,
	})
}

func (p *Peer) prepareAPIForHardening(ctx context.Context, dryRun bool) error {
	if _, err := p.api.Client(); err != nil { // the API server has not started
		return err
	}
	return p.api.Server().PrepareHardening(ctx, dryRun)
}

func (p *Peer) hasRecoveryKey() bool {
	document, err := p.certs.Rotator.Document()
	return err == nil && document != nil && len(document.Recovery) > 0
}

// checkNextStartWith returns the configuration error that would keep this peer from starting with the given settings.
func (p *Peer) checkNextStartWith(s security.Settings, o Options) (err error) {
	cfg := p.cfg
	if o.Load != nil {
		if cfg, err = o.Load(); err != nil {
			return err
		}
	}
	if _, err := checked(cfg); err != nil {
		return err
	}
	if s.Profile == security.CIS {
		if _, err := podsecurity.Merge(cfg.AdmissionConfig); err != nil {
			return err
		}
	}
	return cfg.CheckPeerAddress(p.id.Address)
}

// securityStatus returns nil if the status is unavailable, as it is until the node cache has synced.
func (p *Peer) securityStatus() *peer.SecurityStatus {
	s, err := p.security.Status()
	if err != nil {
		return nil
	}
	return &s
}
