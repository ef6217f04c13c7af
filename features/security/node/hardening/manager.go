// Package hardening applies the cluster's security settings to a node, and reports them.
package hardening

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// StartupSettings returns the settings that noded starts with. It asks a peer first, because the cluster may have been
// hardened while this node was down. If no peer answers and the saved copy is damaged, it fails rather than run pods
// with less protection.
func StartupSettings(stateDir string, api rest.Interface, log *slog.Logger) (security.Settings, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	record, fetchErr := bootstrap.FetchSecurity(ctx, api)
	if fetchErr == nil {
		if err := security.Sync(stateDir, record.Settings); err != nil {
			log.Warn("cannot save the security settings; retrying", "err", err)
		}
		return record.Settings, nil
	}
	saved, err := security.Load(stateDir)
	if err != nil {
		return saved, fmt.Errorf("%w; %w: noded starts when a peer answers, or with a copy of that file from another node", err, fetchErr)
	}
	return saved, nil
}

// WithProfile returns the effective configuration. A PID limit in noded.yaml overrides the profile's.
func WithProfile(cfg config.Config, s security.Settings) config.Config {
	if s.Profile == security.CIS {
		cfg.SeccompDefault = true
		if cfg.PodPidsLimit < 0 {
			cfg.PodPidsLimit = security.PodPIDLimit
		}
	}
	return cfg
}

// Manager restarts noded when the cluster's settings change, and publishes those that it runs with.
type Manager struct {
	Node   *feature.Node
	Active security.Settings // the settings that this process runs with
	// ProbeSourceChecks returns the reason why the pod network could not check source addresses.
	ProbeSourceChecks func(context.Context) error

	applyError atomic.Pointer[error] // the result of the last attempt to apply the settings
	attempted  chan struct{}         // signals each such attempt to runReports
}

// Feature returns the Manager's tasks.
func (m *Manager) Feature() feature.Feature {
	m.attempted = make(chan struct{}, 1)
	applier := feature.Applier[security.Record]{
		Name: "security settings", Staggered: true,
		Field: func(s nodefeed.Settings) *security.Record { return s.Security },
		Apply: m.applyAndReport,
	}
	return feature.Feature{Tasks: []feature.Task{applier.Task(m.Node), {Name: "security report", Run: m.runReports}}}
}

// applyAndReport applies the settings, and has the result reported at once, because `controld harden` waits for it.
func (m *Manager) applyAndReport(_ context.Context, record *security.Record) error {
	err := m.applySecurity(*record)
	if errors.Is(err, feature.ErrRestart) {
		return err
	}
	m.applyError.Store(&err)
	select {
	case m.attempted <- struct{}{}:
	default:
	}
	return err
}

// runReports keeps the Node's annotation current. It sends a request only if the cached annotation is outdated.
func (m *Manager) runReports(ctx context.Context) error {
	return feature.PollWithRetries(ctx, m.Node.ScaledInterval, m.attempted, func(ctx context.Context) (retry bool, _ error) {
		err := m.reportSecurity(ctx)
		if err != nil && ctx.Err() == nil {
			m.Node.Log.Warn("cannot report the security settings; retrying", "err", err)
		}
		return err != nil, nil
	})
}

// applySecurity saves the cluster's settings. It returns feature.ErrRestart, or the reason why noded cannot apply them.
func (m *Manager) applySecurity(record security.Record) error {
	if err := record.CheckSupported(); err != nil {
		return err
	}
	if err := security.Sync(m.Node.Config().StateDir, record.Settings); err != nil {
		return err
	}
	if record.Settings == m.Active || record.PeersPending {
		return nil
	}
	return m.Node.RequestRestart("the cluster's security settings have changed", "settings", record.String())
}

// reportSecurity updates the Node's annotation if it is outdated.
func (m *Manager) reportSecurity(ctx context.Context) error {
	node, err := m.Node.Object()
	if err != nil {
		return nil //nolint:nilerr // the Node is not registered yet
	}
	cfg := WithProfile(m.Node.Config(), m.Active)
	report := security.NodeReport{Settings: m.Active, SeccompDefault: cfg.SeccompDefault, PodPidsLimit: cfg.PodPidsLimit}
	if problem := m.applyError.Load(); problem != nil && *problem != nil {
		report.Problem = (*problem).Error()
	}
	if err := m.ProbeSourceChecks(ctx); err != nil {
		report.HardeningBlocker = err.Error()
	}
	value, err := json.Marshal(report)
	if err != nil || node.Annotations[security.NodeAnnotation] == string(value) {
		return err
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]string{security.NodeAnnotation: string(value)}}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return m.Node.Patch(ctx, patch)
}
