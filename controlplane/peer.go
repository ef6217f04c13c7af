package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/applications"
	"github.com/tripod-cluster/tripod/backup"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/authorities"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/store"
	"github.com/tripod-cluster/tripod/supply"
)

// Peer is one running controld.
type Peer struct {
	cfg      peer.Config
	profiles *profile.Config // of the scheduler
	id       peer.Identity
	log      *slog.Logger
	plain    *slog.Logger // without the peer's name, for parts that add it themselves
	version  string
	pki      pki.Dir
	node     *raftfsm.Node
	writes   store.Proposer // node, under the quota
	store    *store.Store
	sync     storeSync
	backups  *backup.Schedule
	fatal    func(error)

	authorities *authorities.Keeper
	inForce     []byte                        // the encryption configuration, for authorities alone
	replaced    atomic.Pointer[chan struct{}] // closed when this peer takes up other authorities

	records  records.Store
	supply   *supply.Keeper
	upgrades *upgrade.Keeper
	wishes   wishes
	toPeers  *http.Client

	metrics     prometheus.Gatherer // of the node
	termMetrics termMetrics

	mu      sync.Mutex
	waiting string
	api     *apiserver.Server
	kube    kubernetes.Interface
	term    *leadership
	tells   *applications.Teller

	cachesGone <-chan struct{} // of the last scheduler and controllers; nil: none have run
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
	if id.Alone {
		cfg = drillConfig(cfg)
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
	p := &Peer{cfg: cfg, profiles: profiles, id: id, log: o.Log.With("peer", id.Name), plain: o.Log, version: o.Version, pki: pki.Dir(filepath.Join(cfg.StateDir, "pki")), waiting: "the store to open"}
	p.fatal = func(err error) {
		// What is stuck may not let an orderly end happen: leave at once, systemd starts anew.
		p.log.Error("exiting after a fatal error; systemd will restart this peer", "error", err)
		os.Exit(1)
	}
	if err := p.certificates(); err != nil {
		return err
	}
	if err := p.releaseVIP(); err != nil {
		p.log.Warn("cannot release the virtual IP of an earlier run", "error", err)
	}
	starting, started := context.WithCancel(ctx)
	defer started()
	go extend(starting, worked, notify)
	if err := p.open(); err != nil {
		return err
	}
	defer p.node.Close()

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
	admin, err := listenAdmin(filepath.Join(o.RuntimeDir, filepath.Base(peer.AdminSocket)))
	if err != nil {
		return err
	}
	part("admin", func(ctx context.Context) error { return p.serveAdmin(ctx, admin) })
	socket := filepath.Join(o.RuntimeDir, "etcd.sock")
	stopEtcd, err := p.serveEtcd(socket, part)
	if err != nil {
		return err
	}
	part("certificates", p.renew)
	part("authorities", p.authorities.Run)
	part("networks", func(ctx context.Context) error { return p.followNetworks(ctx, o.nextStart) })
	part("watchdog", p.watchdog)
	part("snapshots", p.runBackups)
	part("rivals", p.yield)
	if !id.Alone {
		part("supply", p.supply.Run)
		part("wishes", p.followWishes)
		part("applications", p.tellApplications)
	}
	if !id.Alone && o.RuntimeDir == filepath.Dir(peer.AdminSocket) { // another peer than the host's own has no say in its packages
		part("upkeep", p.carryUpkeep)
	}
	started()
	notify(daemon.SdNotifyReady)
	part("raft", p.bootstrap)
	apiDone := make(chan struct{})
	part("api", func(ctx context.Context) error {
		defer close(apiDone)
		return p.runAPI(ctx, socket, o.RuntimeDir)
	})
	leadDone := make(chan struct{})
	part("leadership", func(ctx context.Context) error {
		defer close(leadDone)
		return p.followLeadership(ctx)
	})

	<-ctx.Done()
	notify(daemon.SdNotifyStopping)
	p.log.Info("stopping")
	<-leadDone // the virtual address and the tasks of the leader are let go first
	p.handOver()
	<-apiDone // its last words are writes: the store is there until then
	p.node.Close()
	stopEtcd()
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) && !errors.Is(cause, errAgain) {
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
