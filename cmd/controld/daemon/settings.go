package daemon

import (
	"context"
	"errors"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/networks/addresspool"
	siteconfigpeer "github.com/tripod-cluster/tripod/features/siteconfig/peer"
	"github.com/tripod-cluster/tripod/internal/host/journal"
)

// ErrStartAgain is returned by Run before the peer has served, if it needs a new process for the site's settings.
var ErrStartAgain = siteconfigpeer.ErrOutdatedStart

func openSettings(cfg peer.Config, id peer.Identity, o Options) (_ *siteconfigpeer.Manager, err error) {
	file := siteconfig.HostFileOf(cfg)
	if o.ConfigPath != "" {
		if file, err = siteconfig.ReadHostFile(o.ConfigPath); err != nil {
			return nil, err
		}
	}
	return siteconfigpeer.Open(file, o.ConfigPath, id, o.Log.With("peer", id.Name))
}

// settingsFeature keeps this peer's settings equal to the site's.
func (p *Peer) settingsFeature(o Options, secrets *secretstore.Store) feature.Feature {
	if p.settings == nil {
		return feature.Feature{}
	}
	local := p.local
	p.settings.Connect(siteconfigpeer.Dependencies{
		Secrets: secrets, Raft: local.Raft, Operations: local.Operations, Live: local.Live, DrainWrites: p.security.DrainWrites,
		Ready: local.Readiness.Ready, Waiting: local.Readiness.Waiting, HasLeader: func() bool { return local.Readiness.CheckLeader() == nil },
		Encrypts:       func() bool { return local.Security().Hardened() },
		Check:          checkSettings,
		CheckIgnored:   checkIgnoredSettings,
		CheckNextStart: func() error { return o.checkNextStart(local) },
		SetDefaultPool: func(ctx context.Context, addresses []string, onlyIfMissing bool) error {
			return addresspool.SetDefault(ctx, p.api, addresses, onlyIfMissing)
		},
	})
	f := p.settings.Feature()
	f.Tasks = append(f.Tasks, feature.Task{Name: "reload", Run: func(ctx context.Context) error { return p.followReloads(ctx, o) }})
	return f
}

// checkIgnoredSettings reports the site's settings that would have no effect.
func checkIgnoredSettings(cfg peer.Config) error {
	cfg.EncryptionConfig = "" // It belongs to the host.
	return errors.Join(checkIgnored(cfg, ""), CheckIgnoredGates(cfg))
}

func (p *Peer) followReloads(ctx context.Context, o Options) error {
	for started := p.startReported; ; {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case <-o.Reloads:
			err = p.settings.Reload(ctx)
		case <-started: // systemd takes a reload during the start for done, and sends no signal.
			started = nil
			err = p.settings.ReloadIfEdited(ctx)
		}
		if err != nil {
			p.local.Log.ErrorContext(journal.WithoutDeduplication(ctx), "configuration not reloaded", "error", peer.WithOwnershipHint(err, p.local.Config.StateDir))
		}
	}
}

func (p *Peer) siteRecord() (*siteconfig.Record, error) {
	if p.settings == nil {
		return nil, nil
	}
	return p.settings.Record()
}

func (p *Peer) nodeSettingsFeature(local *feature.Peer) feature.Feature {
	if p.settings == nil {
		return feature.Feature{}
	}
	return p.settings.NodesFeature(local.SyncedNodes)
}
