package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/internal/apivip"
	"github.com/tripod-cluster/tripod/controlplane/internal/apps"
	"github.com/tripod-cluster/tripod/controlplane/internal/artifacts"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/problems"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/timeline"
	"github.com/tripod-cluster/tripod/controlplane/internal/fencing"
	"github.com/tripod-cluster/tripod/controlplane/internal/heartbeats"
	"github.com/tripod-cluster/tripod/controlplane/internal/leader"
	"github.com/tripod-cluster/tripod/controlplane/internal/localapi"
	"github.com/tripod-cluster/tripod/controlplane/internal/membership"
	"github.com/tripod-cluster/tripod/controlplane/internal/networks"
	"github.com/tripod-cluster/tripod/controlplane/internal/noproxy"
	"github.com/tripod-cluster/tripod/controlplane/internal/operations"
	"github.com/tripod-cluster/tripod/controlplane/internal/power/poweroff"
	"github.com/tripod-cluster/tripod/controlplane/internal/readdress"
	"github.com/tripod-cluster/tripod/controlplane/internal/readiness"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/certs"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/hardening"
	"github.com/tripod-cluster/tripod/controlplane/internal/snapshots"
	"github.com/tripod-cluster/tripod/controlplane/internal/storespace"
	"github.com/tripod-cluster/tripod/controlplane/internal/systemd"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/whatif"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/store"
)

// Peer is one running controld. It connects, starts and stops the components, each of which guards its own state. The
// fields do not change once the components are running.
type Peer struct {
	cfg     peer.Config
	id      peer.Identity
	log     *slog.Logger
	version string

	node      *raftfsm.Node
	writes    store.Proposer // node, under the quota
	store     *store.Store
	storeSync *readiness.StoreSync
	space     storespace.Manager
	guard     storespace.Guard
	addresses *readdress.State

	readiness  *readiness.Tracker
	api        *localapi.Handle
	vip        apivip.Address
	snapshots  *snapshots.Manager
	apps       *apps.Manager
	artifacts  *artifacts.Server
	certs      *certs.Manager
	dualStack  *networks.Manager
	security   *hardening.Manager
	whatif     *whatif.Service
	membership *membership.Manager
	leader     *leader.Runner
	problems   *problems.Reporter
	health     health.Tracker
	heartbeats *heartbeats.Recorder
	fencing    *fencing.Manager
	timeline   *timeline.Recorder
	apiLatency prometheus.Histogram
	poweroff   *poweroff.Manager
	operations *operations.Registry
}

// Options are what Run needs beside the configuration.
type Options struct {
	Version string // of this program
	Log     *slog.Logger
	// RuntimeDir holds sockets and generated files; default /run/controld.
	RuntimeDir string
	// Load reads the configuration as the next start would; nil: it is the same.
	Load func() (peer.Config, error)
}

// checked refuses a configuration that no peer starts with, and returns its profiles of the scheduler.
func checked(cfg peer.Config) (*profile.Config, error) {
	if err := controllers.CheckNames(slices.Collect(maps.Keys(cfg.Workers))); err != nil {
		return nil, fmt.Errorf("configuration: workers: %w", err)
	}
	if err := apiOptions(cfg).Validate(); err != nil {
		return nil, fmt.Errorf("configuration of the API: %w", err)
	}
	if cfg.SchedulerConfig == "" {
		return profile.Default(), nil
	}
	return profile.LoadFile(cfg.SchedulerConfig)
}

// CheckConfig runs the checks of the configuration with which Run begins. It skips those that need the peer's identity
// if that cannot be read, as on a host that has not joined yet.
func CheckConfig(cfg peer.Config) error {
	if id, err := peer.ReadIdentity(cfg.StateDir); err == nil {
		cfg, _ = readdress.FallbackListeners(cfg, id.Address)
		if err := cfg.CheckPeerAddress(id.Address); err != nil {
			return err
		}
		if id.Alone {
			cfg = restoreDrillConfig(cfg)
		}
	}
	_, err := checked(cfg)
	return err
}

// nextStart says why it would fail, for what somebody has left in controld.yaml or the files that it names.
func (o Options) nextStart() error {
	if o.Load == nil {
		return nil
	}
	cfg, err := o.Load()
	if err == nil {
		_, err = checked(cfg)
	}
	return err
}

// Run runs the peer that this host is, until ctx ends. It returns
// peer.NoIdentity where the host is none.
func Run(ctx context.Context, cfg peer.Config, o Options) error {
	id, err := peer.ReadIdentity(cfg.StateDir)
	if err != nil {
		return err
	}
	configured := cfg
	cfg, usingFallback := readdress.FallbackListeners(cfg, id.Address)
	if err := errors.Join(refuseClone(ctx, cfg, id, o.Log), noproxy.ExemptCluster(id), cfg.CheckPeerAddress(id.Address)); err != nil {
		return err
	}
	if id.Alone {
		cfg = restoreDrillConfig(cfg)
	}
	// A mistake is told before this peer takes part in anything.
	profiles, err := checked(cfg)
	if err != nil {
		return err
	}
	if o.RuntimeDir == "" {
		o.RuntimeDir = filepath.Dir(peer.AdminSocket)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p := &Peer{cfg: cfg, id: id, log: o.Log.With("peer", id.Name), version: o.Version}
	p.vip = apivip.Address{IP: id.Cluster.VIP, APIPort: cfg.APIPort, Log: p.log}
	if p.security, err = hardening.Open(cfg.StateDir, id, p.log); err != nil {
		return err
	}
	if err := p.hostCerts().Ensure(); err != nil {
		return err
	}
	if err := p.vip.Release(); err != nil {
		p.log.Warn("cannot release the virtual IP of an earlier run", "error", err)
	}
	starting, started := context.WithCancel(ctx)
	defer started()
	go systemd.ExtendStartTimeout(starting)
	// The API server's /metrics includes the metrics of the peer and of the current leadership term.
	metrics, termMetrics := prometheus.NewRegistry(), &leader.Metrics{}
	legacyregistry.RawMustRegister(metrics, termMetrics)
	if err := p.openStore(metrics, o.Log); err != nil {
		return err
	}
	defer p.node.Close()
	p.openTimeline()
	defer p.timeline.Close()
	p.operations = &operations.Registry{Self: id.Name, Records: records.Store{Local: p.store, Proposer: p.writes}, Raft: p.node}
	p.poweroff = p.newPoweroffManager(o.RuntimeDir)
	if err := p.createComponents(profiles, metrics, termMetrics); err != nil {
		return err
	}
	p.connectSecurity(o)
	p.operations.Sources = p.operationSources()

	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)
	// part runs f beside the others; when one fails, all end.
	part := func(name string, f func(context.Context) error) {
		wg.Go(func() {
			if err := f(ctx); err != nil && ctx.Err() == nil {
				cancel(fmt.Errorf("%s: %w", name, err))
			}
		})
	}
	admin, err := hostapi.ListenSocket(filepath.Join(o.RuntimeDir, filepath.Base(peer.AdminSocket)), 0o755)
	if err != nil {
		return err
	}
	part("admin", func(ctx context.Context) error { return p.serveAdmin(ctx, admin) })
	socket := filepath.Join(o.RuntimeDir, "etcd.sock")
	stopEtcd, err := p.serveEtcd(socket, metrics, part)
	if err != nil {
		return err
	}
	part("certificates", p.certs.Renew)
	part("CA rotation", p.certs.Rotator.Run)
	part("networks", func(ctx context.Context) error { return p.dualStack.Run(ctx, o.nextStart) })
	part("security settings", p.security.Run)
	part("operation locks", p.operations.Run)
	part("watchdog", func(ctx context.Context) error {
		return systemd.Watchdog(ctx, func() { p.node.Members(); p.store.Revision() })
	})
	part("memory monitor", p.guard.Memory.Run)
	part("store quota", p.space.Run)
	part("snapshots", p.snapshots.Run)
	part("site power-off", p.poweroff.Run)
	part("cluster check", p.stopOnSplitBrain)
	part("timeline", p.runTimeline)
	part("health checks", p.runHealthChecks)
	if !id.Alone {
		part("supply", p.artifacts.Supply.Run)
		part("desired state", p.artifacts.SyncDesiredStates)
		part("applications", p.apps.PublishManifests)
		part("fencing", p.fencing.Run)
		part("node reachability", p.problems.Nodes.Run)
		p.startReaddress(part, o, configured, usingFallback)
	}
	if !id.Alone && o.RuntimeDir == filepath.Dir(peer.AdminSocket) { // another peer than the host's own has no say in its packages
		part("upkeep", p.artifacts.RelayToLocalAgent)
		part("time synchronization", p.runTimeSync)
	}
	started()
	systemd.Notify(daemon.SdNotifyReady)
	part("raft", p.bootstrap)
	apiDone := make(chan struct{})
	part("api", func(ctx context.Context) error {
		defer close(apiDone)
		return p.runAPI(ctx, socket, o.RuntimeDir)
	})
	leadDone := make(chan struct{})
	part("leadership", func(ctx context.Context) error {
		defer close(leadDone)
		return p.leader.Run(ctx)
	})

	<-ctx.Done()
	systemd.Notify(daemon.SdNotifyStopping)
	p.log.Info("stopping")
	<-leadDone // the virtual address and the tasks of the leader are let go first
	p.handOver()
	<-apiDone // its last words are writes: the store is there until then
	p.node.Close()
	stopEtcd()
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) && !errors.Is(cause, networks.ErrRestart) && !errors.Is(cause, hardening.ErrRestart) {
		return cause
	}
	return nil
}

// handOver gives the leadership to another peer, so that the writes of the others,
// and of this one's API while it ends, have a leader.
func (p *Peer) handOver() {
	ctx, cancel := context.WithTimeout(context.Background(), handOverFor)
	defer cancel()
	if err := p.node.HandOver(ctx); err != nil {
		p.log.Warn("stopping without transferring the leadership", "error", err)
	}
}

// handOverFor is the longest that a stop waits for another peer to lead.
const handOverFor = 2 * time.Second

// fatal exits at once, because a stuck component may prevent a clean shutdown. systemd restarts the process.
func (p *Peer) fatal(err error) {
	if errors.Is(err, raftfsm.ErrReplaced) {
		p.log.Warn("restarting to join the restored cluster", "error", err)
	} else {
		p.log.Error("exiting after a fatal error; systemd will restart this peer", "error", err)
	}
	os.Exit(1)
}
