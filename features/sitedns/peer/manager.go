// Package peer stores the cluster's DNS settings, and reports the nodes that do not use them.
package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// settingsKey is never deleted, so that a restore also keeps the removal of the last entry.
const settingsKey = "/tripod/dns"

type manager struct {
	records records.Store
	cidrs   func() (networks.Networks, error)
	nodes   *nodeClient
}

// Feature serves `controld dns`, and adds the settings to the node feed.
func Feature(p *feature.Peer) feature.Feature {
	m := manager{records: p.Records, cidrs: p.Identity.Cluster.Networks, nodes: &nodeClient{list: p.SyncedNodes, target: p.NodeTarget}}
	return feature.Feature{
		Routes: []hostapi.Handler{
			hostapi.Handle(sitedns.SettingsRoute, hostapi.NoRequest(m.settings)),
			hostapi.Handle(sitedns.ExportRoute, hostapi.NoRequest(m.settings)),
			hostapi.Handle(sitedns.StatusRoute, hostapi.NoRequest(m.status)),
			hostapi.Handle(sitedns.ChangeRoute, m.change),
		},
		NodeSettings: m.addNodeSettings,
		Check: func(ctx context.Context, s *peer.Status) []health.Warning {
			return feature.AddProblems(s, m.warnings(ctx))
		},
	}
}

func (m manager) read() (sitedns.Settings, records.Version, error) {
	var record sitedns.Record
	version, err := m.records.Get(settingsKey, &record)
	if err != nil {
		return sitedns.Settings{}, version, err
	}
	settings, err := record.Open()
	return settings, version, err
}

func (m manager) settings(context.Context) (sitedns.Settings, error) {
	settings, _, err := m.read()
	return settings, err
}

func (m manager) addNodeSettings(_ context.Context, s *nodefeed.Settings) error {
	settings, _, err := m.read()
	if err != nil {
		return err
	}
	s.DNS = &settings
	return nil
}

func (m manager) status(ctx context.Context) (sitedns.Status, error) {
	settings, _, err := m.read()
	if err != nil {
		return sitedns.Status{}, err
	}
	status := sitedns.Status{Settings: settings, NotApplied: map[string]string{}}
	if settings.IsEmpty() {
		return status, nil
	}
	for node, reason := range m.nodes.notApplied(ctx, m.nodes.all(), settings) {
		status.NotApplied[node] = reason.Error()
		if errors.Is(reason, errUnanswered) {
			status.Unanswered = append(status.Unanswered, node)
		}
	}
	slices.Sort(status.Unanswered)
	return status, nil
}

func (m manager) warnings(ctx context.Context) []health.Warning {
	settings, _, err := m.read()
	if err != nil {
		return health.FromMessages(health.DNSSettingsNotApplied, "", err.Error())
	}
	if settings.IsEmpty() {
		return nil
	}
	return feature.WarningsByNode(health.DNSSettingsNotApplied, describe(m.nodes.sampleOutdated(ctx, settings)))
}

// change checks only the new entries, so that a faulty entry never prevents a correction.
func (m manager) change(ctx context.Context, change sitedns.Change) (warnings []string, err error) {
	if change.Set, err = change.Set.Normalize(); err != nil {
		return nil, err
	}
	cidrs, err := m.cidrs()
	if err != nil {
		return nil, err
	}
	if err := change.Set.CheckConflicts("", cidrs); err != nil {
		return nil, err
	}
	if !change.Set.IsEmpty() {
		if warnings, err = m.nodes.check(ctx, change.Set); err != nil {
			return nil, err
		}
	}
	var next sitedns.Settings
	err = records.Retry(func() (err error) {
		next, err = m.write(ctx, change)
		return err
	})
	if err != nil || hostapi.IsDryRun(ctx) {
		return warnings, err
	}
	latest := func() sitedns.Settings { // Another change may follow while this one waits.
		if settings, _, err := m.read(); err == nil {
			return settings
		}
		return next
	}
	return append(warnings, describe(m.nodes.await(ctx, latest))...), nil
}

func (m manager) write(ctx context.Context, change sitedns.Change) (sitedns.Settings, error) {
	if err := m.records.ReadIndex(ctx); err != nil {
		return sitedns.Settings{}, fmt.Errorf("read the DNS settings: %w: see `controld status`", err)
	}
	current, version, err := m.read()
	if err != nil {
		return current, err
	}
	next, err := change.Apply(current)
	if err != nil || hostapi.IsDryRun(ctx) {
		return next, err
	}
	return next, m.records.Write(ctx, map[string]any{settingsKey: sitedns.Record{Format: sitedns.Format, Settings: next}}, version)
}

func describe(reasons map[string]error) (messages []string) {
	for _, node := range slices.Sorted(maps.Keys(reasons)) {
		messages = append(messages, fmt.Sprintf("node %s %v", node, reasons[node]))
	}
	return messages
}
