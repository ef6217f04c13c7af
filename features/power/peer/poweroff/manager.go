package poweroff

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// triggerFile, in the runtime directory, starts controld-poweroff.service.
	triggerFile = "poweroff"
	// storeTimeout limits each step that would otherwise wait for a quorum.
	storeTimeout = 2 * time.Second
)

// Config has the dependencies of a Manager. All fields are required.
type Config struct {
	StateDir, RuntimeDir string
	PKI                  pki.Dir
	Boot                 sitepower.Boot
	// Drill is set during a test restore, whose Nodes belong to another cluster.
	Drill     bool
	Records   records.Store
	ClusterID func() uint64
	// Voters returns, by name, whether each voting peer is up.
	Voters    func(context.Context) map[string]bool
	ListHosts func(context.Context) (hostclient.Hosts, error)
	Target    hostclient.TargetFunc
	// Power and Pods return an error until this peer's API server is ready.
	Power      func() (*power.Hosts, error)
	Pods       func() ([]*podtable.Row, error)
	Snapshot   func(context.Context) error
	Operations *operations.Registry
	// NodeGracePeriod is how long a silent node keeps its Ready condition.
	NodeGracePeriod time.Duration
	// Record adds a sentence to the timeline.
	Record func(message string)
	Log    *slog.Logger
}

// Manager connects the parts of a site power-off on one peer. It is safe for concurrent use.
type Manager struct {
	// Sequence serves the requests of other peers.
	Sequence *sitepower.Sequence

	cfg   Config
	pause *pauseStore
	// starting serializes the commands that start a power-off.
	starting    sync.Mutex
	coordinator atomic.Pointer[coordinator] // the latest one, or nil
	toRun       chan *coordinator
}

// New returns a Manager. It reads its files, and starts nothing.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, pause: openPauseStore(cfg), toRun: make(chan *coordinator, 1)}
	m.Sequence = sitepower.NewSequence(sitepower.Config{
		StateFile: filepath.Join(cfg.StateDir, "poweroff.json"), Boot: cfg.Boot, RunPhase: m.runPhase, Resume: m.resume, Log: cfg.Log,
	})
	return m
}

// Run takes part in power-offs, and continues after one, until ctx ends. Every peer runs it.
func (m *Manager) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { m.afterBoot(ctx) })
	running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case c := <-m.toRun:
				running.Go(func() { c.run(ctx) })
			}
		}
	})
	return m.Sequence.Run(ctx)
}

func (m *Manager) runPhase(ctx context.Context, phase sitepower.Phase, _ sitepower.Host) error {
	switch phase {
	case sitepower.Applications:
		m.cfg.Record("The site is powering off")
		return m.beginPause(ctx)
	case sitepower.Snapshot:
		return m.cfg.Snapshot(ctx)
	case sitepower.Nodes:
		return m.refreshPause(ctx)
	case sitepower.Peers:
		return os.WriteFile(filepath.Join(m.cfg.RuntimeDir, triggerFile), nil, 0o600)
	}
	return nil
}

func (m *Manager) beginPause(ctx context.Context) error {
	hosts, err := m.inventory(ctx)
	if err != nil {
		return err
	}
	expected := expectedHosts(hosts, m.pause.expected())
	var otherPeers []power.Target
	for _, h := range hosts {
		if _, ok := expected[h.name]; ok && h.isPeer() && !h.peer.Self && h.target != nil {
			otherPeers = append(otherPeers, *h.target)
		}
	}
	sealed, err := sealTargets(m.cfg.PKI, otherPeers)
	if err != nil {
		m.cfg.Log.Warn("cannot save the BMC logins; this peer will not start the other peers", "err", err)
	}
	return m.pause.begin(ctx, expected, sealed)
}

// refreshPause records the hosts that have booted since the pause began, as when the mains fail again during a power-on.
// With its earlier boot ID on record, such a host would count as started already, and would stay off.
func (m *Manager) refreshPause(ctx context.Context) error {
	if _, err := m.cfg.Pods(); err != nil {
		return nil //nolint:nilerr // Listing the hosts without an API server would replay the log. The other peers do this.
	}
	daemons, err := m.cfg.ListHosts(ctx)
	if err != nil {
		return err
	}
	if recorded := m.pause.expected(); maps.Equal(recorded, expectedHosts(mergeHosts(daemons, nil, nil), recorded)) {
		return nil
	}
	return m.beginPause(ctx)
}

func (m *Manager) resume(ctx context.Context) {
	m.cfg.Record("The power-off of the site was cancelled")
	if err := m.pause.end(ctx); err != nil {
		m.cfg.Log.Warn("cannot end the pause of evictions now; the leader will end it", "err", err)
	}
}

func (m *Manager) poweringOff() bool { return m.Sequence.Status().Active() }

// Paused reports whether evictions, fencing, autoscaling and upgrades must wait. It does not block.
func (m *Manager) Paused() bool { return m.poweringOff() || m.pause.active() }

// Unfinished is the operations.Source of power-offs, which last until the hosts are back.
func (m *Manager) Unfinished(context.Context) (found []operation.Status, _ error) {
	for _, w := range m.Warnings() {
		s := operation.Status{Kind: operation.Poweroff, State: operation.Running, Progress: w.Message, Cancel: "controld poweroff --cancel"}
		if w.Code == health.SitePoweringOn {
			s.State = operation.Waiting
		}
		found = append(found, s)
	}
	return found, nil
}

// Warnings reports a power-off or power-on in progress. It does not block.
func (m *Manager) Warnings() []health.Warning {
	if status := m.Sequence.Status(); status.Active() {
		return []health.Warning{health.Newf(health.SitePoweringOff, "", "the site is powering off, and is in the %s phase", status.Phase)}
	}
	if !m.pause.active() {
		return nil
	}
	message := "evictions, fencing, autoscaling and upgrades are paused while the hosts return from a power-off"
	if wait := m.pause.wait(); wait.Missing != "" {
		message += fmt.Sprintf("; waiting at most %v more for %s", (maxWait - wait.Elapsed).Round(time.Second), wait.Missing)
	}
	return []health.Warning{health.New(health.SitePoweringOn, "", message)}
}

// Feature powers the site off and on.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks:       []feature.Task{{Name: "site power-off", Run: m.Run}},
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("power-on", m.Lead)},
		Routes:      m.Routes(),
		Warnings:    m.Warnings,
		Operations:  feature.Operations{operation.Poweroff: m.Unfinished},
	}
}
