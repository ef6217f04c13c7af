// Package node passes the cluster's DNS settings to the node's DNS server, and keeps a copy for a start without the
// control plane.
package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"sync"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/resolvconf"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const fileName = "dns-settings.json"

type manager struct {
	server       *clusterdns.Server
	path, domain string
	cidrs        networks.Networks

	mu      sync.Mutex
	active  sitedns.Settings
	fileErr error
}

// Feature gives server the saved settings, and returns the feature that runs and updates it. server is nil if another
// server provides cluster DNS.
func Feature(n *feature.Node, server *clusterdns.Server, cidrs networks.Networks) feature.Feature {
	cfg := n.Config()
	m := &manager{server: server, path: filepath.Join(cfg.StateDir, fileName), domain: cfg.ClusterDomain, cidrs: cidrs}
	f := feature.Feature{Routes: []hostapi.Handler{hostapi.Handle(sitedns.NodeStateRoute, m.state), hostapi.Handle(sitedns.NodeCheckRoute, m.check)}}
	if server != nil {
		m.load()
		applier := feature.Applier[sitedns.Settings]{Name: "DNS settings", Field: func(s nodefeed.Settings) *sitedns.Settings { return s.DNS }, Apply: m.apply}
		f.Tasks = []feature.Task{{Name: "cluster DNS", Run: server.Run}, applier.Task(n)}
		f.Warnings = func() []health.Warning { return m.warnings(n.Name) }
	}
	return f
}

func (m *manager) load() {
	if saved, err := readFile(m.path); err != nil {
		m.fileErr = fmt.Errorf("cannot read %s, so the DNS settings are missing until a peer sends them: %w", m.path, err)
	} else {
		m.active = saved
		m.server.Configure(saved)
	}
}

// apply uses the settings even if it cannot save them.
func (m *manager) apply(_ context.Context, settings *sitedns.Settings) error {
	m.server.Configure(*settings)
	err := writeFile(m.path, *settings)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.active, m.fileErr = *settings, err
	return err
}

func (m *manager) warnings(node string) (warnings []health.Warning) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, err := range []error{m.fileErr, m.active.CheckConflicts(m.domain, m.cidrs)} {
		if err != nil {
			warnings = append(warnings, health.Newf(health.DNSSettingsNotApplied, node, "cluster DNS: %v", err))
		}
	}
	return warnings
}

func (m *manager) state(context.Context, hostapi.None) (sitedns.NodeState, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return sitedns.NodeState{Digest: m.active.Digest(), Disabled: m.server == nil}, nil
}

func (m *manager) check(ctx context.Context, proposed sitedns.Settings) (result sitedns.CheckResult, err error) {
	proposed, err = proposed.Normalize()
	if err != nil {
		return sitedns.CheckResult{Refusal: err.Error()}, nil
	}
	if err := proposed.CheckConflicts(m.domain, m.cidrs); err != nil {
		return sitedns.CheckResult{Refusal: err.Error()}, nil
	}
	for _, probed := range upstreams.Probe(ctx, upstreams.Select(proposed, resolvconf.Config{}, netip.Addr{})...) {
		if errors.Is(probed.Err, upstreams.ErrLoop) {
			result.Refusal = fmt.Sprintf("%s %v: correct its forwarding, or use another server", probed.Server, upstreams.ErrLoop)
		} else if probed.Err != nil {
			result.Unreachable = append(result.Unreachable, probed.Server)
		}
	}
	return result, nil
}

// readFile returns empty settings if the file does not exist.
func readFile(path string) (sitedns.Settings, error) {
	var record sitedns.Record
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record.Open()
	}
	if err != nil {
		return sitedns.Settings{}, err
	}
	if err := json.Unmarshal(data, &record); err != nil {
		return sitedns.Settings{}, err
	}
	return record.Open()
}

// writeFile writes only if the file has other settings.
func writeFile(path string, settings sitedns.Settings) error {
	if saved, err := readFile(path); err == nil && saved.Digest() == settings.Digest() {
		return nil
	}
	data, err := json.Marshal(sitedns.Record{Format: sitedns.Format, Settings: settings})
	if err != nil {
		return fmt.Errorf("cannot save the DNS settings for the next start: %w", err)
	}
	if err := atomicfile.Write(path, bytes.NewReader(data), 0o600); err != nil {
		return fmt.Errorf("cannot save the DNS settings for the next start: %w", err)
	}
	return nil
}
