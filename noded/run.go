package noded

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/component-base/version"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/alive"
	"github.com/tripod-cluster/tripod/announce/services"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/conntrack"
	"github.com/tripod-cluster/tripod/dataplane/kube"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/driver"
	"github.com/tripod-cluster/tripod/internal/journal"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/sockets"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/nodeagent/clustertime"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/dra"
	"github.com/tripod-cluster/tripod/nodeagent/network"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/nodeagent/server"
	"github.com/tripod-cluster/tripod/supply/relay"
)

// Run runs this host's node until ctx ends or one of its parts fails; containers live on.
// load reads the configuration anew, for a reload.
func Run(ctx context.Context, cfg config.Config, load func() (config.Config, error)) error {
	d, err := newDaemon(cfg, load)
	if err != nil {
		return err
	}
	return d.run(ctx)
}

// daemon is the wiring of one noded process.
type daemon struct {
	load  func() (config.Config, error)
	log   *slog.Logger
	level *slog.LevelVar

	mu       sync.Mutex
	cfg      config.Config
	reloaded chan struct{} // cfg has changed: for the ports of the service rules
	// modeChanged tells the watch of Services that proxy.mode has changed.
	modeChanged chan struct{}

	name    string
	nets    networks.Networks                 // the cluster's at this process' start, with what the configuration has in their place
	told    atomic.Pointer[networks.Networks] // the cluster's, once a peer has answered
	ips     []netip.Addr                      // of this host, one a family at most
	ip      netip.Addr                        // the first of them
	set     *peers.Set
	client  *peers.Client
	clock   clustertime.Clock
	kube    kubernetes.Interface
	side    sideClients
	trust   *bootstrap.Trust   // the cluster's authorities
	certs   *bootstrap.Manager // client certificate
	serving *bootstrap.Manager
	nodes   informers.SharedInformerFactory
	api     informers.SharedInformerFactory // the addresses of the API
	svcs    informers.SharedInformerFactory // Services and EndpointSlices: of pods' environment, service rules and names
	net     *network.Network
	hosts   *alive.Watch
	csi     *csiDrivers
	claims  *dra.Claims
	devices *devices
	agent   *nodeagent.Agent
	server  *server.Server
	plane   *dataplane.Dataplane
	lb      *services.Keeper
	bgp     *services.Speaker
	taken   taken
	events  record.EventBroadcaster
	dns     *clusterdns.Server // nil: somebody else answers the cluster's names
	storage storage
	policy  policies

	supplied supplied

	requests requestMetrics
	renewals chan string // resource versions of the Lease, for followRevision
}

func newDaemon(cfg config.Config, load func() (config.Config, error)) (*daemon, error) {
	d := &daemon{load: load, cfg: cfg, level: new(slog.LevelVar), reloaded: make(chan struct{}, 1), modeChanged: make(chan struct{}, 1), renewals: make(chan string, 1)}
	level, err := cfg.Level()
	if err != nil {
		return nil, err
	}
	d.level.Set(level)
	d.log = journal.New(d.level)
	slog.SetDefault(d.log)
	kubelog.Redirect(d.log.With("from", "client").Handler())

	if err := errors.Join(cfg.Doubts, Check(cfg)); err != nil {
		d.log.Warn("noded.yaml has what this node does without", "err", err)
	}

	if err := d.identity(); err != nil {
		return nil, err
	}
	return d, d.parts()
}

// identity reads who this node is and makes its client of the cluster.
func (d *daemon) identity() error {
	paths := bootstrap.Paths{Root: d.cfg.StateDir}
	pair, err := paths.LoadClient()
	if errors.Is(err, os.ErrNotExist) {
		return bootstrap.Stateless(d.cfg.StateDir, d.cfg.Dir)
	}
	if err != nil {
		return err
	}
	if d.name, err = bootstrap.NodeName(pair); err != nil {
		return err
	}
	if err := named(d.cfg, d.name); err != nil {
		return err
	}
	if err := (bootstrap.Joined{Node: d.name, StateDir: d.cfg.StateDir}).Note(d.cfg.Dir); err != nil {
		d.log.Warn("it is not noted that this host is a node: noded will not tell when the disk of its state directory is not mounted", "err", err)
	}
	if d.trust, err = bootstrap.OpenTrust(paths, d.log); err != nil {
		return err
	}
	if d.set, err = peers.Open(paths.Peers()); err != nil {
		return err
	}
	d.certs, err = bootstrap.NewManager(bootstrap.ManagerConfig{Path: paths.ClientCert(), Node: d.name, Logger: d.log,
		Issuer: d.trust.Issuer, Changed: func() { d.client.CloseConnections() }})
	if err != nil {
		return err
	}
	d.client = peers.NewClient(peers.ClientConfig{Set: d.set, Roots: d.trust.Roots, Certificate: d.certs.Certificate, Logger: d.log})
	conf := d.client.Config("noded/" + version.Get().GitVersion)
	// A pod's start is some seven requests. Those of a hundred shall not wait here: the API
	// shares itself out by priority and fairness.
	conf.QPS, conf.Burst = 200, 800
	conf.Wrap(d.clock.Watch)
	conf.Wrap(d.taken.watch)
	d.requests = newRequestMetrics()
	conf.Wrap(d.requests.watch)
	if d.kube, err = kubernetes.NewForConfig(conf); err != nil {
		return fmt.Errorf("make the API client: %w", err)
	}
	if d.side, err = newSideClients(conf); err != nil {
		return err
	}
	known, err := knownNetworks(paths, d.set.Candidates(), func() (networks.Networks, error) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		return bootstrap.AskNetworks(ctx, d.kube.CoreV1().RESTClient())
	})
	if err != nil {
		return err
	}
	d.nets = known.With(d.cfg.Networks())
	if d.ips, err = nodeIPs(d.cfg, d.nets, d.set.Candidates()); err != nil {
		return err
	}
	d.ip = d.ips[0]
	d.serving, err = bootstrap.NewManager(bootstrap.ManagerConfig{Path: paths.ServingCert(), Node: d.name, Logger: d.log,
		Names: func() ([]string, []netip.Addr) { return []string{d.name}, d.ips },
		Ready: d.registered, Issuer: d.trust.Issuer})
	return err
}

// parts makes everything that run then runs.
func (d *daemon) parts() error {
	cfg := d.cfg
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	reg.MustRegister(d.identityMetrics()...)

	d.nodes = informers.NewSharedInformerFactory(d.kube, 0)
	d.nodes.Networking().V1().ServiceCIDRs().Informer()
	if err := d.nodes.Core().V1().Nodes().Informer().SetTransform(slimNode); err != nil {
		return err
	}
	d.api = informers.NewSharedInformerFactoryWithOptions(d.kube, 0, informers.WithNamespace(metav1.NamespaceDefault),
		informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelServiceName + "=kubernetes" }))
	slices := d.api.Discovery().V1().EndpointSlices().Informer()
	if _, err := slices.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { d.learn(o) }, UpdateFunc: func(_, o any) { d.learn(o) }}); err != nil {
		return err
	}

	d.svcs = informers.NewSharedInformerFactoryWithOptions(d.kube, 0, informers.WithTransform(kube.Slim))
	d.svcs.Core().V1().Services().Informer() // a factory starts the informers that were asked for
	d.svcs.Discovery().V1().EndpointSlices().Informer()

	var err error
	d.net, err = network.New(d.connectNetwork(network.Config{
		NodeName: d.name, NodeIPs: d.ips, Mode: network.Mode(cfg.Network.Mode), VXLAN: network.VXLANMode(cfg.Network.VXLAN), VXLANPort: cfg.Network.VXLANPort,
		MTU: cfg.Network.MTU, PodCIDRs: cfg.PodCIDRs(), ClusterCIDRs: d.nets.Pods, ServiceCIDRs: d.nets.Services,
		DNS: cfg.DNSAddress(d.nets), APIPort: apiPort(d.set.Candidates()), CNIConfDir: cfg.Network.CNIConfDir, CNIBinDirs: cfg.Network.CNIBinDirs, Nodes: d.nodes.Core().V1().Nodes(), Logger: d.log,
	}))
	if err != nil {
		return err
	}
	if d.hosts, err = d.watchHosts(); err != nil {
		return err
	}
	if d.policy, err = openPolicies(cfg, d.name, d.kube, d.net.Other, d.log); err != nil {
		return err
	}
	capacity, _ := cfg.CapacityList() // checked when the file was read
	reserved, _ := cfg.ReservedList()
	taints, _ := cfg.TaintList()
	resolvers := cfg.ClusterDNS
	if d.dns, err = d.nameServer(reg); err != nil {
		return err
	}
	if d.dns != nil {
		resolvers = []string{cfg.DNSAddress(d.nets).String()}
	}
	if d.csi, err = newCSIDrivers(driversRoot, d.name, d.kube, d.clock.Now, d.log); err != nil {
		return err
	}
	if d.claims, err = d.resourceClaims(reg); err != nil {
		return err
	}
	shaper, err := d.shaper()
	if err != nil {
		return err
	}
	if d.devices, err = d.openDevices(d.claims.DynamicResources); err != nil {
		return err
	}
	kinds, inUse := d.allKinds(cfg)
	d.agent, err = nodeagent.New(keeping(cfg, nodeagent.Config{
		NodeName: d.name, Client: d.kube, NodeIPs: d.ips, Services: d.svcs.Core().V1().Services(), CRIEndpoint: cfg.CRIEndpoint, RootDir: cfg.StateDir, ImagesDir: cfg.ImagesDir,
		CgroupDriver: cfg.CgroupDriver, SandboxImage: cfg.SandboxImage, Capacity: capacity, SystemReserved: reserved, NodeLabels: cfg.Labels, NodeTaints: taints,
		ClusterDomain: cfg.ClusterDomain, ClusterDNS: resolvers, DaemonPort: int32(cfg.Port), MaxPods: cfg.MaxPods, Sysctls: cfg.AllowedUnsafeSysctls,
		HeartbeatClient: d.side.heartbeat, LeaseRenewed: d.leaseRenewed,
		Volumes: kinds, VolumesInUse: inUse, KubeletPods: KubeletPods, Parts: []parts.Part{d.devices, d.claims, d.policy, shaper}, Network: d.net, Now: d.clock.Now, Logger: d.log, Registerer: reg,
	}))
	if err != nil {
		return err
	}
	d.storage = openStorage(cfg, d.name, d.log)
	d.csi.agent = d.agent
	d.csi.plugins.Own(plugins.Plugin{Type: registration.CSIPlugin, Name: disks.Driver, Endpoint: driver.Socket, Versions: []string{"1.0.0"}})
	handlers := d.storage.handlers()
	handlers["GET "+relay.Path] = d.relay()
	d.server, err = server.New(server.Config{
		NodeName: d.name, Address: cfg.APIAddress(), Pods: d.agent.Pods(), Client: d.side.accessReviews, TokenClient: d.side.tokenReviews,
		Certificate: func() (*tls.Certificate, error) { return d.serving.Certificate() }, ClientCAs: d.trust.Roots,
		Healthy: d.agent.Healthy, Gatherer: reg, StateDir: cfg.StateDir, Handlers: handlers, Logger: d.log,
		Configz: func() any { return d.config().Shown(string(d.agent.CgroupDriver()), d.agent.PodLogsDir()) },
	})
	if err != nil {
		return err
	}
	backend, err := modes.Open(PlaneOptions(cfg, d.nets.Pods, d.log))
	if err != nil {
		return fmt.Errorf("service rules: %w", err)
	}
	stale, err := modes.Others(PlaneOptions(cfg, d.nets.Pods, d.log))
	if err != nil {
		d.log.Warn("rules of the other service mode, if there are any, cannot be looked for", "err", err)
	}
	flows, err := conntrack.New()
	if err != nil {
		return fmt.Errorf("service rules: %w", err)
	}
	if err := d.balancers(reg); err != nil {
		return err
	}
	d.plane, err = dataplane.New(dataplane.Config{Backend: backend, Stale: stale, Flows: flows, Logger: d.log, Registerer: reg})
	return err
}

func (d *daemon) factories() []informers.SharedInformerFactory {
	return []informers.SharedInformerFactory{d.nodes, d.api, d.svcs}
}

// nameServer is what answers the cluster's names here; nil: others do, by the configuration.
func (d *daemon) nameServer(reg prometheus.Registerer) (*clusterdns.Server, error) {
	cfg := d.cfg
	at := cfg.DNSAddress(d.nets)
	if !at.IsValid() {
		sockets.Inherited("") // gives them up
		return nil, nil
	}
	prefix := "dns-" + at.String() + "-"
	return clusterdns.New(clusterdns.Config{
		Addr: at, Domain: cfg.ClusterDomain, Ranges: d.nets.All(),
		StateFile: filepath.Join(cfg.StateDir, "dns.json"), Logger: d.log, Registerer: reg,
		Inherited: sockets.Inherited(prefix), Keep: func(name string, s syscall.Conn) {
			if err := sockets.Keep(prefix+name, s); err != nil {
				d.log.Warn("names will be refused while noded restarts", "err", err)
			}
		},
	})
}

// PlaneOptions are the settings of the service rules.
func PlaneOptions(c config.Config, pods networks.Ranges, log *slog.Logger) modes.Options {
	o := modes.Options{Mode: c.Proxy.Mode, Scheduler: c.Proxy.Scheduler, MasqueradeAll: c.Proxy.MasqueradeAll, MasqueradeBit: &c.Proxy.MasqueradeBit, LocalhostNodePorts: c.Proxy.LocalhostNodePorts,
		ClusterCIDRs: pods, Logger: log}
	for _, p := range c.Proxy.NodePortAddresses {
		o.NodePortAddresses = append(o.NodePortAddresses, netip.MustParsePrefix(p))
	}
	return o
}

// slimNode drops what nobody here reads: every node caches all others.
func slimNode(o any) (any, error) {
	n, ok := o.(*v1.Node)
	if !ok {
		return o, nil
	}
	n.ManagedFields = nil
	n.Annotations = services.TrimAnnotations(n.Annotations)
	n.Status.Images = nil
	return n, nil
}

func (d *daemon) learn(o any) {
	s, ok := o.(*discoveryv1.EndpointSlice)
	if !ok {
		return
	}
	if err := d.set.Update(peers.FromSlice(s)); err != nil {
		d.log.Warn("list of API peers not kept", "err", err)
	}
	d.pointAtPeers()
}

func (d *daemon) config() config.Config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cfg
}

// registered blocks until the Node has the addresses that the serving certificate
// is to name: the cluster compares them.
func (d *daemon) registered(ctx context.Context) error {
	inf := d.nodes.Core().V1().Nodes()
	if !cache.WaitForCacheSync(ctx.Done(), inf.Informer().HasSynced) {
		return ctx.Err()
	}
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		if n, err := inf.Lister().Get(d.name); err == nil {
			for _, a := range n.Status.Addresses {
				if a.Address == d.ips[len(d.ips)-1].String() { // they are written together
					return nil
				}
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
	}
}

// run runs every part until ctx ends or one of them fails; containers live on.
func (d *daemon) run(ctx context.Context) error {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)

	api, err := d.server.Listen()
	if err != nil {
		return err
	}
	defer api.Close()
	health, err := net.Listen("tcp", d.cfg.HealthAddress())
	if err != nil {
		return fmt.Errorf("health address: %w: another program has this port; find it with `ss -ltnp`, or set healthPort", err)
	}
	defer health.Close()
	status, err := listenStatus()
	if err != nil {
		return err
	}
	defer status.Close()

	d.log.Info("noded starts", "node", d.name, "ip", d.ip.String(), "version", version.Get().GitVersion, "peers", strings.Join(d.set.Candidates(), " "))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	part := func(name string, f func(context.Context) error) {
		wg.Go(func() {
			err := f(ctx)
			if ctx.Err() == nil {
				if err == nil {
					err = errors.New("ended")
				}
				cancel(fmt.Errorf("%s: %w", name, err))
			}
		})
	}
	forever := func(f func(context.Context)) func(context.Context) error {
		return func(ctx context.Context) error { f(ctx); return ctx.Err() }
	}
	watch := kube.Config{Services: d.svcs.Core().V1().Services(), Slices: d.svcs.Discovery().V1().EndpointSlices(), NodeName: d.name,
		Nodes: d.nodes.Core().V1().Nodes(), Hosts: d.hosts, Proxy: proxySettings{d}, ProxyChanged: d.modeChanged, Logger: d.log}
	if d.dns != nil {
		watch.Names, watch.Own = d.dns, d.config().DNSAddress(d.nets)
		part("cluster DNS", d.dns.Run)
	}
	for _, f := range d.factories() {
		f.Start(ctx.Done())
	}
	part("node agent", d.agent.Run)
	part("the host's shutdown", forever(d.awaitShutdown))
	part("CSI drivers", forever(d.csi.run))
	part("drivers of resource claims", forever(d.claims.Drivers.Run))
	part("device plugins", forever(d.devices.run))
	part("the cluster's networks", d.followNetworks)
	part("the cluster's revision", d.followRevision)
	part("this host's address", d.followFirstAddress)
	part("this host's capacity", d.followCapacity)
	if d.nets.Has(d.nets.First().Other()) {
		part("this host's second address", d.followAddress)
	}
	part("ranges of Services", d.routeServices)
	part("pod network", d.net.Run)
	part("watch on other hosts", d.hosts.Run)
	part("network policies", d.policy.guard.Run)
	part("word of network policies", forever(func(ctx context.Context) { d.policy.hear(ctx, d.kube.CoreV1().RESTClient()) }))
	part("volumes on demand", func(ctx context.Context) error { return d.storage.run(ctx, driver.Socket) })
	part("node API", func(ctx context.Context) error { return d.server.Run(ctx, api) })
	part("health", func(ctx context.Context) error { return d.server.RunHealth(ctx, health) })
	part("status", func(ctx context.Context) error { return d.serveStatus(ctx, status) })
	part("service rules", d.plane.Run)
	part("health of service rules", forever(d.serveProxyPorts))
	part("load balancers' addresses", d.runBalancers)
	part("BGP", d.bgp.Run)
	part("services", func(ctx context.Context) error { return kube.Watch(ctx, watch, d.plane) })
	part("authorities", forever(func(ctx context.Context) { d.trust.Run(ctx, d.kube.CoreV1().RESTClient()) }))
	part("word of the certificates", forever(d.tellCertificates))
	part("client certificate", forever(func(ctx context.Context) { d.certs.Run(ctx, d.kube) }))
	part("serving certificate", forever(func(ctx context.Context) { d.serving.Run(ctx, d.kube) }))
	part("API peers", forever(func(ctx context.Context) { d.client.Run(ctx, 15*time.Second) }))
	part("upkeep of packages", forever(d.carryUpkeep))
	part("systemd", forever(d.notify))
	part("reload", forever(func(ctx context.Context) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-hup:
				d.reload(ctx)
			}
		}
	}))
	<-ctx.Done()
	notifyStopping()
	wg.Wait()
	for _, f := range d.factories() {
		f.Shutdown()
	}
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, errAgain) {
		return err
	}
	d.log.Info("noded ends; pods live on")
	return nil
}
