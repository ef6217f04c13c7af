package daemon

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

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/heartbeats"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/leader"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/controlplane/storespace"
	"github.com/tripod-cluster/tripod/controlplane/systemd"
	"github.com/tripod-cluster/tripod/features/backup/peer/snapshots"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/status"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline/sources"
	membershippeer "github.com/tripod-cluster/tripod/features/membership/peer"
	"github.com/tripod-cluster/tripod/features/networks/apivip"
	powercontrollers "github.com/tripod-cluster/tripod/features/power/controllers"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	"github.com/tripod-cluster/tripod/features/security/peer/certs"
	"github.com/tripod-cluster/tripod/features/security/peer/encryption"
	"github.com/tripod-cluster/tripod/features/security/peer/hardening"
	"github.com/tripod-cluster/tripod/features/security/peer/revocation"
	siteconfigpeer "github.com/tripod-cluster/tripod/features/siteconfig/peer"
	"github.com/tripod-cluster/tripod/features/upgrade/minorupgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/scheduling/profile"
)

// Peer is one running controld. It connects, starts and stops the components, each of which guards its own state. The
// fields do not change once the components are running.
type Peer struct {
	local    *feature.Peer
	features feature.List
	// startReported is closed when systemd has been told that the start has ended.
	startReported chan struct{}

	// The components that the store, the servers and Run use directly.
	addresses  *readdresspeer.State
	space      storespace.Manager
	guard      storespace.Guard
	api        *localapi.Handle
	vip        apivip.Address
	settings   *siteconfigpeer.Manager // It is nil in a restore drill.
	security   *hardening.Manager
	version    *minorupgrade.Manager
	certs      *certs.Manager
	encryption *encryption.Manager
	tokens     *membershippeer.TokenIssuer
	snapshots  *snapshots.Manager
	heartbeats *heartbeats.Recorder
	timeline   sources.Timeline

	seenCertificates revocation.Observer
	leader           *leader.Runner
	status           *status.Collector
}

// Status is the cluster as this peer sees it. What cannot be had within a few
// seconds is left out, with the reason.
func (p *Peer) Status(ctx context.Context) peer.Status {
	return p.status.Status(ctx)
}

// Options are what Run needs beside the configuration.
type Options struct {
	Version string // of this program
	Log     *slog.Logger
	// RuntimeDir holds sockets and generated files; default /run/controld.
	RuntimeDir string
	// Load reads the configuration as the next start would; nil: it is the same.
	Load func() (peer.Config, error)
	// ConfigPath is the file that Load reads. It may be empty.
	ConfigPath string
	// Reloads asks for the file to be read again. It may be nil.
	Reloads <-chan os.Signal
	// Started, if set, is called when systemd has been told that the start has ended.
	Started func()
}

// checked refuses a configuration that no peer starts with, and returns its profiles of the scheduler.
func checked(cfg peer.Config) (*profile.Config, error) {
	if err := controllers.CheckNames(slices.Collect(maps.Keys(cfg.Workers)), powercontrollers.List(powercontrollers.Config{})...); err != nil {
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

// nextStart says why it would fail, for what somebody has left in controld.yaml or the files that it names.
func (o Options) nextStart() error {
	if o.Load == nil {
		return nil
	}
	cfg, err := o.Load()
	if err == nil {
		err = checkSettings(cfg)
	}
	return err
}

// checkNextStart returns the configuration error that would keep this peer from starting again.
func (o Options) checkNextStart(p *feature.Peer) (err error) {
	cfg := p.Config
	if o.Load != nil {
		if cfg, err = o.Load(); err != nil {
			return err
		}
	}
	if err := checkSettings(cfg); err != nil {
		return err
	}
	return cfg.CheckPeerAddress(p.Identity.Address)
}

// startup holds what Run has prepared for the features.
type startup struct {
	Options
	configured    peer.Config // before readdress.FallbackListeners
	usingFallback bool
	profiles      *profile.Config
	metrics       prometheus.Registerer
	termMetrics   *leader.Metrics
}

// newPeer prepares the security settings, the certificates and the virtual IP.
func newPeer(cfg peer.Config, id peer.Identity, o Options) (p *Peer, err error) {
	log, dir := o.Log.With("peer", id.Name), pki.Dir(filepath.Join(cfg.StateDir, "pki"))
	p = &Peer{vip: apivip.Address{IP: id.Cluster.VIP, APIPort: cfg.APIPort, Log: log}}
	if p.security, err = hardening.Open(cfg.StateDir, id, log); err != nil {
		return nil, err
	}
	p.local = &feature.Peer{Config: cfg, Identity: id, Version: o.Version, PKI: dir, Log: log, Security: p.security.Active, Hosts: hostclient.New(dir)}
	if err := p.hostCerts().Ensure(); err != nil {
		return nil, err
	}
	if err := p.vip.Release(); err != nil {
		log.Warn("cannot release the virtual IP of an earlier run", "error", err)
	}
	return p, nil
}

// Run runs the peer that this host is, until ctx ends. It returns
// peer.NoIdentity where the host is none.
func Run(ctx context.Context, cfg peer.Config, o Options) error {
	kubelog.RedirectToDefault()
	id, err := peer.ReadIdentity(cfg.StateDir)
	if err != nil {
		return err
	}
	if id.Alone { // A drill takes none of production's settings, which name other machines.
		return run(ctx, cfg, id, nil, o)
	}
	settings, err := openSettings(cfg, id, o)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() {
		settings.AwaitOtherRestart()
		stop()
	})()
	return settings.Stopped(run(running, settings.Config(), id, settings, o))
}

func run(ctx context.Context, cfg peer.Config, id peer.Identity, settings *siteconfigpeer.Manager, o Options) error {
	configured := cfg
	cfg, usingFallback := readdresspeer.FallbackListeners(cfg, id.Address)
	if err := errors.Join(refuseClone(ctx, cfg, id, o.Log), exemptClusterFromProxy(id), cfg.CheckPeerAddress(id.Address)); err != nil {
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
	p, err := newPeer(cfg, id, o)
	if err != nil {
		return err
	}
	p.settings, p.local.Live, p.startReported = settings, feature.NewLiveConfig(cfg), make(chan struct{})
	starting, started := context.WithCancel(ctx)
	defer started()
	go systemd.ExtendStartTimeout(starting)
	go func() { _ = systemd.Watchdog(starting, func() {}) }() // After ErrStartAgain, systemd may be watching already.
	// The API server's /metrics includes the metrics of the peer, of the etcd API and of the current leadership term.
	metrics, etcdMetrics, termMetrics := prometheus.NewRegistry(), prometheus.NewRegistry(), &leader.Metrics{}
	legacyregistry.RawMustRegister(metrics, etcdMetrics, termMetrics)
	if err := p.openStore(metrics, o.Log); err != nil {
		return err
	}
	defer p.local.Raft.Close()
	p.timeline = sources.Open(p.local)
	defer p.timeline.Recorder.Close()
	p.features, err = p.createFeatures(startup{Options: o, configured: configured, usingFallback: usingFallback, profiles: profiles, metrics: metrics, termMetrics: termMetrics})
	if err != nil {
		return err
	}
	for _, f := range p.features {
		metrics.MustRegister(f.Metrics...)
		maps.Copy(p.local.Operations.Sources, f.Operations)
	}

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
	stopEtcd, err := p.serveEtcd(socket, metrics, etcdMetrics, part)
	if err != nil {
		return err
	}
	for _, task := range p.features.Tasks(taskScope(id, o.RuntimeDir)) {
		part(task.Name, task.Run)
	}
	started()
	part("start", func(ctx context.Context) error { return p.reportStart(ctx, o) })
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
	if errors.Is(context.Cause(ctx), feature.ErrRestart) {
		systemd.Notify(daemon.SdNotifyReady) // A planned restart is no failed start.
	}
	if !errors.Is(context.Cause(ctx), ErrStartAgain) { // For systemd, that start goes on.
		systemd.Notify(daemon.SdNotifyStopping)
	}
	p.local.Log.Info("stopping")
	<-leadDone // the virtual address and the tasks of the leader are let go first
	p.handOver()
	<-apiDone // its last words are writes: the store is there until then
	p.local.Raft.Close()
	stopEtcd()
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) && !errors.Is(cause, feature.ErrRestart) {
		return cause
	}
	return nil
}

// taskScope returns the narrowest scope that includes this peer.
func taskScope(id peer.Identity, runtimeDir string) feature.Scope {
	switch {
	case id.Alone:
		return feature.EveryPeer
	case runtimeDir != filepath.Dir(peer.AdminSocket):
		return feature.NotInDrill
	}
	return feature.HostService
}

// reportStart tells systemd that the start has ended. It waits until this peer serves, so that `systemctl restart` on one
// peer after the other leaves a quorum serving. It does not wait for what only other hosts or an operator can bring about.
func (p *Peer) reportStart(ctx context.Context, o Options) error {
	if p.local.Identity.Phase != peer.PhaseMember { // init and join have more steps to take after the start, and wait themselves.
		systemd.Notify(daemon.SdNotifyReady)
	}
	systemd.AllowStartTime(readiness.MaxStartTime)
	p.local.Readiness.AwaitStart(ctx)
	if ctx.Err() == nil {
		systemd.Notify(daemon.SdNotifyReady)
		close(p.startReported)
		if o.Started != nil {
			o.Started()
		}
	}
	return nil
}

func (p *Peer) runWatchdog(ctx context.Context) error {
	return systemd.Watchdog(ctx, func() { p.local.Raft.Members(); p.local.Store.Revision() })
}

// handOver gives the leadership to another peer, so that the writes of the others,
// and of this one's API while it ends, have a leader.
func (p *Peer) handOver() {
	ctx, cancel := context.WithTimeout(context.Background(), handOverFor)
	defer cancel()
	if err := p.local.Raft.HandOver(ctx); err != nil {
		p.local.Log.Warn("stopping without transferring the leadership", "error", err)
	}
}

// handOverFor is the longest that a stop waits for another peer to lead.
const handOverFor = 2 * time.Second

// fatal exits at once, because a stuck component may prevent a clean shutdown. systemd restarts the process.
func (p *Peer) fatal(err error) {
	if errors.Is(err, raftfsm.ErrReplaced) {
		p.local.Log.Warn("restarting to join the restored cluster", "error", err)
		systemd.Notify(daemon.SdNotifyReady) // A planned restart is no failed start.
	} else {
		p.local.Log.Error("exiting after a fatal error; systemd will restart this peer", "error", err)
	}
	os.Exit(1)
}
