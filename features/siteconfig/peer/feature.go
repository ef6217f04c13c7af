package peer

import (
	"context"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Feature keeps this peer's settings equal to the site's. Connect must have been called.
func (m *Manager) Feature() feature.Feature {
	reload := func(ctx context.Context, _ hostapi.None) error {
		if err := m.Reload(ctx); err != nil {
			return err
		}
		m.awaitLiveKeys(ctx)
		return nil
	}
	return feature.Feature{
		Tasks: []feature.Task{{Name: taskName, Run: m.run}},
		Routes: []hostapi.Handler{
			hostapi.Handle(siteconfig.SettingsRoute, hostapi.NoRequest(m.site)),
			hostapi.Handle(siteconfig.ChangeRoute, m.change),
			hostapi.Handle(siteconfig.ProgressRoute, hostapi.NoRequest(m.progress)),
			hostapi.Handle(siteconfig.ReloadRoute, hostapi.NoResponse(reload)),
		},
		Operations:   feature.Operations{operation.Reconfigure: m.unfinished},
		Warnings:     m.warnings,
		HostWarnings: m.hostWarnings,
		NodeSettings: m.addNodeSettings,
		APIPublished: func(ctx context.Context, api feature.APIServer) error {
			probe, err := newProbe(api.LoopbackConfig())
			if err == nil {
				go m.tryClients(ctx, probe)
			}
			return err
		},
	}
}

func (m *Manager) site(ctx context.Context) (siteconfig.Site, error) {
	record, _, err := m.awaitRecord(ctx)
	return siteconfig.Site{Settings: record.Settings, Disagreements: record.Disagreements()}, err
}

func (m *Manager) addNodeSettings(_ context.Context, s *nodefeed.Settings) error {
	record, err := m.Record()
	if record == nil {
		return err
	}
	return nodesettings.AddToFeed(record.Settings.Get(siteconfig.NodesKey).Value, s)
}
