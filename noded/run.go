package noded

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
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
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/nodefeed"
	"github.com/tripod-cluster/tripod/internal/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/security"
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
	"github.com/tripod-cluster/tripod/noded/internal/artifacts"
	"github.com/tripod-cluster/tripod/noded/internal/diagnostics/nodeprobe"
	"github.com/tripod-cluster/tripod/noded/internal/feature"
	nodenetworks "github.com/tripod-cluster/tripod/noded/internal/networks"
	"github.com/tripod-cluster/tripod/noded/internal/power/sitephases"
	"github.com/tripod-cluster/tripod/noded/internal/readdress"
	"github.com/tripod-cluster/tripod/noded/internal/security/certs"
	"github.com/tripod-cluster/tripod/noded/internal/security/hardening"
)

// Run runs the node daemon until ctx is cancelled or a component fails. Containers keep running afterwards. load
// rereads the configuration for a reload.
func Run(ctx context.Context, cfg config.Config, load func() (config.Config, error)) error {
	d, err := newDaemon(cfg, load)
	if err != nil {
		return err
	}
	return d.run(ctx)
}

// rootCAMaxAgeIntervals is the time between reads of a current copy of the root CA ConfigMap, in scaled intervals.
const rootCAMaxAgeIntervals = 60

// daemon is the wiring of one noded process.
type daemon struct {
	node       *feature.Node
	certs      *certs.Manager
	networks   *nodenetworks.Manager
	loadConfig func() (config.Config, error)
	logLevel   *slog.LevelVar

	mu             sync.Mutex
	cfg            config.Config
	configReloaded chan struct{} // tells serveProxyPorts that cfg has changed
	// proxyModeChanged tells the watch of Services that proxy.mode has changed.
	proxyModeChanged chan struct{}

	security             security.Settings // the settings that this process runs with
	nodeIPs              []netip.Addr      // the node IPs, at most one per IP family
	primaryIP            netip.Addr        // the primary node IP
	addressChange        *readdress.Handler
	client               *peers.Client
	clock                clustertime.Clock
	dedicatedClients     dedicatedAPIClients
	apiEndpointInformers informers.SharedInformerFactory // the EndpointSlices of the API server
	serviceInformers     informers.SharedInformerFactory // Services and EndpointSlices, for pod environment variables, the proxy and DNS
	podNetwork           *network.Network
	failureDetector      *alive.Watch
	csi                  *csiDrivers
	draClaims            *dra.Claims
	devices              *deviceManager
	agent                *nodeagent.Agent
	sitePoweroff         *sitepower.Sequence
	server               *server.Server
	dataplane            *dataplane.Dataplane
	l2Announcer          *services.L2Announcer
	bgp                  *services.Speaker
	apiWrites            apiWriteTracker
	events               record.EventBroadcaster
	dns                  *clusterdns.Server // nil if another server provides cluster DNS
	storage              storage
	policy               networkPolicyGate

	supply *artifacts.Manager
	prober *nodeprobe.Prober

	health health.Tracker

	apiRequestMetrics     requestMetrics
	leaseResourceVersions chan string // resource versions of the Lease, for watchRevisionRollback
}

func newDaemon(cfg config.Config, load func() (config.Config, error)) (*daemon, error) {
	d := &daemon{loadConfig: load, cfg: cfg, logLevel: new(slog.LevelVar), configReloaded: make(chan struct{}, 1), proxyModeChanged: make(chan struct{}, 1), leaseResourceVersions: make(chan string, 1)}
	d.node = &feature.Node{Config: d.config, CheckNextStart: func() error {
		_, _, err := d.checkConfigForNextStart()
		return err
	}}
	d.certs = &certs.Manager{Node: d.node}
	d.networks = &nodenetworks.Manager{Node: d.node}
	d.supply = &artifacts.Manager{Node: d.node, Agent: Upkeep}
	level, err := cfg.Level()
	if err != nil {
		return nil, err
	}
	d.logLevel.Set(level)
	d.node.Log = journal.New(d.logLevel)
	slog.SetDefault(d.node.Log)
	kubelog.Redirect(d.node.Log.With("from", "client").Handler())

	if err := errors.Join(cfg.Doubts, Check(cfg)); err != nil {
		d.node.Log.Warn("noded.yaml has settings that this node cannot apply", "err", err)
	}

	if err := d.initIdentity(); err != nil {
		return nil, err
	}
	if d.security.Profile == security.CIS {
		restrictServiceFiles(systemdUnitDirs, configFile(cfg), d.node.Log)
	}
	d.removeStaleFencingFilter()
	return d, d.initComponents()
}

// initIdentity loads the node's name, certificates and addresses, and creates its API clients.
func (d *daemon) initIdentity() error {
	paths := bootstrap.Paths{Root: d.cfg.StateDir}
	pair, err := paths.LoadClient()
	if errors.Is(err, os.ErrNotExist) {
		return bootstrap.MissingStateError(d.cfg.StateDir, d.cfg.Dir)
	}
	if err != nil {
		return err
	}
	if d.node.Name, err = bootstrap.NodeName(pair); err != nil {
		return err
	}
	if err := errors.Join(paths.CloneError(), checkNodeName(d.cfg, d.node.Name)); err != nil {
		return err
	}
	if err := paths.AdoptIdentity(); err != nil {
		d.node.Log.Warn("cannot record this machine's identity; noded will not detect a clone of this host", "err", err)
	}
	if err := (bootstrap.Joined{Node: d.node.Name, StateDir: d.cfg.StateDir}).Save(d.cfg.Dir); err != nil {
		d.node.Log.Warn("cannot record that this host has joined; noded will not detect an unmounted state directory", "err", err)
	}
	if d.certs.CAs, err = bootstrap.OpenTrust(paths, d.node.Log); err != nil {
		return err
	}
	if d.node.Peers, err = peers.Open(paths.Peers()); err != nil {
		return err
	}
	d.certs.Client, err = bootstrap.NewManager(bootstrap.ManagerConfig{Path: paths.ClientCert(), Node: d.node.Name, Logger: d.node.Log,
		Issuer: d.certs.CAs.Issuer, Changed: func() { d.client.CloseConnections() }})
	if err != nil {
		return err
	}
	d.node.Feed = nodefeed.NewReceiver(d.node.Log)
	peerCheck := peerCheckPolicy{node: d.node, writes: &d.apiWrites, readyWithin: d.node.Feed.PeerReadyWithin, jitter: rand.Float64()}
	d.client = peers.NewClient(peers.ClientConfig{Set: d.node.Peers, Roots: d.certs.CAs.Roots, Certificate: d.certs.Client.Certificate, SkipCheck: peerCheck.maySkip, Logger: d.node.Log})
	conf := d.client.Config("noded/" + version.Get().GitVersion)
	// Starting a pod takes about seven requests, and a hundred pods should not be throttled on the client. API Priority
	// and Fairness protects the server.
	conf.QPS, conf.Burst = 200, 800
	conf.Wrap(d.clock.Watch)
	conf.Wrap(d.apiWrites.wrap)
	d.apiRequestMetrics = newRequestMetrics()
	conf.Wrap(d.apiRequestMetrics.wrap)
	if d.node.Kube, err = kubernetes.NewForConfig(conf); err != nil {
		return fmt.Errorf("create the API client: %w", err)
	}
	if d.dedicatedClients, err = newDedicatedAPIClients(conf); err != nil {
		return err
	}
	known, err := nodenetworks.Known(paths, d.node.Peers.Candidates(), func() (networks.Networks, error) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		return bootstrap.AskNetworks(ctx, d.node.Kube.CoreV1().RESTClient())
	})
	if err != nil {
		return err
	}
	if d.security, err = hardening.StartupSettings(d.cfg.StateDir, d.node.Kube.CoreV1().RESTClient(), d.node.Log); err != nil {
		return err
	}
	d.networks.Active = known.With(d.cfg.Networks())
	if d.nodeIPs, err = d.startupNodeIPs(); err != nil {
		return err
	}
	d.primaryIP = d.nodeIPs[0]
	d.certs.Serving, err = bootstrap.NewManager(bootstrap.ManagerConfig{Path: paths.ServingCert(), Node: d.node.Name, Logger: d.node.Log,
		Names: func() ([]string, []netip.Addr) { return []string{d.node.Name}, d.nodeIPs },
		Ready: d.awaitNodeAddresses, Issuer: d.certs.CAs.Issuer})
	return err
}

// initComponents creates all components, without starting them.
func (d *daemon) initComponents() error {
	cfg := d.cfg
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	reg.MustRegister(d.apiRequestMetrics.count, d.apiRequestMetrics.duration)
	reg.MustRegister(d.certs.Metrics()...)
	reg.MustRegister(d.healthMetrics())

	d.node.Informers = informers.NewSharedInformerFactory(d.node.Kube, 0)
	d.node.Informers.Networking().V1().ServiceCIDRs().Informer()
	d.node.Informers.InformerFor(&v1.Node{}, func(api kubernetes.Interface, _ time.Duration) cache.SharedIndexInformer {
		return d.node.Feed.NewInformer(api.CoreV1())
	})
	d.apiEndpointInformers = informers.NewSharedInformerFactoryWithOptions(d.node.Kube, 0, informers.WithNamespace(metav1.NamespaceDefault),
		informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelServiceName + "=kubernetes" }))
	slices := d.apiEndpointInformers.Discovery().V1().EndpointSlices().Informer()
	if _, err := slices.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { d.updateAPIPeers(o) }, UpdateFunc: func(_, o any) { d.updateAPIPeers(o) }}); err != nil {
		return err
	}

	d.serviceInformers = informers.NewSharedInformerFactoryWithOptions(d.node.Kube, 0, informers.WithTransform(kube.Slim))
	d.serviceInformers.Core().V1().Services().Informer() // a factory starts only the informers that were requested before Start
	d.serviceInformers.Discovery().V1().EndpointSlices().Informer()

	var err error
	d.podNetwork, err = network.New(d.withNetworkCallbacks(network.Config{
		NodeName: d.node.Name, NodeIPs: d.nodeIPs, Mode: network.Mode(cfg.Network.Mode), VXLAN: network.VXLANMode(cfg.Network.VXLAN), VXLANPort: cfg.Network.VXLANPort,
		MTU: cfg.Network.MTU, PodCIDRs: cfg.PodCIDRs(), ClusterCIDRs: d.networks.Active.Pods, ServiceCIDRs: d.networks.Active.Services,
		DNS: cfg.DNSAddress(d.networks.Active), APIPort: apiPort(d.node.Peers.Candidates()), CNIConfDir: cfg.Network.CNIConfDir, CNIBinDirs: cfg.Network.CNIBinDirs, Nodes: d.node.Informers.Core().V1().Nodes(), Logger: d.node.Log,
	}))
	if err != nil {
		return err
	}
	if d.failureDetector, err = d.newNodeFailureDetector(); err != nil {
		return err
	}
	if d.policy, err = newNetworkPolicyGate(cfg, d.node.Name, d.node.Kube, d.podNetwork.Other, d.node.Log); err != nil {
		return err
	}
	capacity, _ := cfg.CapacityList() // checked when the file was read
	reserved, _ := cfg.ReservedList()
	taints, _ := cfg.TaintList()
	resolvers := cfg.ClusterDNS
	if d.dns, err = d.newDNSServer(reg); err != nil {
		return err
	}
	if d.dns != nil {
		resolvers = []string{cfg.DNSAddress(d.networks.Active).String()}
	}
	if d.csi, err = newCSIDrivers(kubeletRoot, d.node.Name, d.node.Kube, d.clock.Now, d.node.Log); err != nil {
		return err
	}
	if d.draClaims, err = d.newDRAManager(reg); err != nil {
		return err
	}
	shaper, err := d.newShaper()
	if err != nil {
		return err
	}
	if d.devices, err = d.initDeviceManager(d.draClaims.DynamicResources); err != nil {
		return err
	}
	kinds, inUse := d.additionalVolumePlugins(cfg)
	d.agent, err = nodeagent.New(withPodSettings(hardening.WithProfile(cfg, d.security), nodeagent.Config{
		NodeName: d.node.Name, Client: d.node.Kube, NodeIPs: d.nodeIPs, Services: d.serviceInformers.Core().V1().Services(), CRIEndpoint: cfg.CRIEndpoint, RootDir: cfg.StateDir, ImagesDir: cfg.ImagesDir,
		CgroupDriver: cfg.CgroupDriver, SandboxImage: cfg.SandboxImage, Capacity: capacity, SystemReserved: reserved, NodeLabels: cfg.Labels, NodeTaints: taints,
		ClusterDomain: cfg.ClusterDomain, ClusterDNS: resolvers, DaemonPort: int32(cfg.Port), MaxPods: cfg.MaxPods, Sysctls: cfg.AllowedUnsafeSysctls,
		HeartbeatClient: d.dedicatedClients.heartbeat, LeaseRenewed: d.onLeaseRenewed,
		RootCA: d.certs.RootCA, RootCAPollInterval: func() time.Duration { return rootCAMaxAgeIntervals * d.node.ScaledInterval() },
		Volumes: kinds, VolumesInUse: inUse, KubeletPods: KubeletPods, Parts: []parts.Part{d.devices, d.draClaims, podFilterGate{d.podNetwork}, d.policy, shaper}, Network: d.podNetwork, Now: d.clock.Now, Logger: d.node.Log, Registerer: reg,
	}))
	if err != nil {
		return err
	}
	d.storage = openStorage(cfg, d.node.Name, d.node.Log)
	d.csi.agent = d.agent
	d.csi.plugins.AddBuiltin(plugins.Plugin{Type: registration.CSIPlugin, Name: disks.Driver, Endpoint: driver.Socket, Versions: []string{"1.0.0"}})
	d.addressChange = d.newAddressChangeHandler()
	d.prober = d.newProber(resolvers)
	d.sitePoweroff = sitephases.NewSequence(d.agent, d.node.Log)
	d.server, err = server.New(server.Config{
		NodeName: d.node.Name, Address: cfg.APIAddress(), Pods: d.agent.Pods(), Client: d.dedicatedClients.accessReviews, TokenClient: d.dedicatedClients.tokenReviews,
		Certificate: func() (*tls.Certificate, error) { return d.certs.Serving.Certificate() }, ClientCAs: d.certs.CAs.Roots,
		Healthy: d.agent.Healthy, Gatherer: reg, StateDir: cfg.StateDir, Routes: d.kubeletRoutes(), Logger: d.node.Log,
		DisableSystemLogs: !cfg.EnableSystemLogHandler, Security: d.security,
		Configz: func() any {
			return hardening.WithProfile(d.config(), d.security).Configz(string(d.agent.CgroupDriver()), d.agent.PodLogsDir())
		},
	})
	if err != nil {
		return err
	}
	backend, err := modes.Open(PlaneOptions(cfg, d.networks.Active.Pods, d.node.Log))
	if err != nil {
		return fmt.Errorf("service rules: %w", err)
	}
	stale, err := modes.Others(PlaneOptions(cfg, d.networks.Active.Pods, d.node.Log))
	if err != nil {
		d.node.Log.Warn("cannot check for leftover rules of other proxy modes", "err", err)
	}
	flows, err := conntrack.New()
	if err != nil {
		return fmt.Errorf("service rules: %w", err)
	}
	if err := d.initLoadBalancers(reg); err != nil {
		return err
	}
	d.dataplane, err = dataplane.New(dataplane.Config{Backend: backend, Stale: stale, Flows: flows, Logger: d.node.Log, Registerer: reg})
	return err
}

func (d *daemon) informerFactories() []informers.SharedInformerFactory {
	return []informers.SharedInformerFactory{d.node.Informers, d.apiEndpointInformers, d.serviceInformers}
}

// newDNSServer creates the node's cluster DNS server. It returns nil if the configuration names other servers.
func (d *daemon) newDNSServer(reg prometheus.Registerer) (*clusterdns.Server, error) {
	cfg := d.cfg
	at := cfg.DNSAddress(d.networks.Active)
	if !at.IsValid() {
		sockets.Inherited("") // releases the sockets kept from the previous run
		return nil, nil
	}
	prefix := "dns-" + at.String() + "-"
	return clusterdns.New(clusterdns.Config{
		Addr: at, Domain: cfg.ClusterDomain, Ranges: d.networks.Active.All(),
		StateFile: filepath.Join(cfg.StateDir, "dns.json"), Logger: d.node.Log, Registerer: reg,
		Inherited: sockets.Inherited(prefix), Keep: func(name string, s syscall.Conn) {
			if err := sockets.Keep(prefix+name, s); err != nil {
				d.node.Log.Warn("cannot store the DNS sockets in systemd; DNS queries will be refused while noded restarts", "err", err)
			}
		},
	})
}

// PlaneOptions converts the proxy settings to the options of the Service data plane.
func PlaneOptions(c config.Config, pods networks.Ranges, log *slog.Logger) modes.Options {
	o := modes.Options{Mode: c.Proxy.Mode, Scheduler: c.Proxy.Scheduler, MasqueradeAll: c.Proxy.MasqueradeAll, MasqueradeBit: &c.Proxy.MasqueradeBit, LocalhostNodePorts: c.Proxy.LocalhostNodePorts,
		ClusterCIDRs: pods, Logger: log}
	for _, p := range c.Proxy.NodePortAddresses {
		o.NodePortAddresses = append(o.NodePortAddresses, netip.MustParsePrefix(p))
	}
	return o
}

func (d *daemon) updateAPIPeers(o any) {
	s, ok := o.(*discoveryv1.EndpointSlice)
	if !ok {
		return
	}
	if err := d.node.Peers.Update(peers.FromSlice(s)); err != nil {
		d.node.Log.Warn("cannot save the list of API peers", "err", err)
	}
	d.supply.UpdateRegistryMirrors()
}

func (d *daemon) config() config.Config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cfg
}

// awaitNodeAddresses blocks until the Node status lists the node IPs. The control plane compares them with the
// addresses in the serving certificate request.
func (d *daemon) awaitNodeAddresses(ctx context.Context) error {
	inf := d.node.Informers.Core().V1().Nodes()
	if !cache.WaitForCacheSync(ctx.Done(), inf.Informer().HasSynced) {
		return ctx.Err()
	}
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		if n, err := inf.Lister().Get(d.node.Name); err == nil {
			for _, a := range n.Status.Addresses {
				if a.Address == d.nodeIPs[len(d.nodeIPs)-1].String() { // all addresses are written in one update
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

// run runs every component until ctx is cancelled or one of them fails. Containers keep running afterwards.
func (d *daemon) run(ctx context.Context) error {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)

	api, err := d.listenKubeletAPI()
	if err != nil {
		return err
	}
	defer api.Close()
	health, err := net.Listen("tcp", d.cfg.HealthAddress())
	if err != nil {
		return fmt.Errorf("health address: %w: another program has this port; find it with `ss -ltnp`, or set healthPort", err)
	}
	defer health.Close()
	status, err := hostapi.ListenSocket(StatusSocket, 0o700)
	if err != nil {
		return err
	}
	defer status.Close()

	d.node.Log.Info("noded starts", "node", d.node.Name, "ip", d.primaryIP.String(), "version", version.Get().GitVersion, "peers", strings.Join(d.node.Peers.Candidates(), " "))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	start := func(name string, f func(context.Context) error) {
		wg.Go(func() {
			err := f(ctx)
			if ctx.Err() == nil {
				if err == nil {
					err = errors.New("exited unexpectedly")
				}
				cancel(fmt.Errorf("%s: %w", name, err))
			}
		})
	}
	startAll := func(f feature.Feature) {
		for _, task := range f.Tasks {
			start(task.Name, task.Run)
		}
	}
	forever := func(f func(context.Context)) func(context.Context) error {
		return func(ctx context.Context) error { f(ctx); return ctx.Err() }
	}
	watch := kube.Config{Services: d.serviceInformers.Core().V1().Services(), Slices: d.serviceInformers.Discovery().V1().EndpointSlices(), NodeName: d.node.Name,
		Nodes: d.node.Informers.Core().V1().Nodes(), Hosts: d.failureDetector, Proxy: proxySettings{d}, ProxyChanged: d.proxyModeChanged, Logger: d.node.Log}
	if d.dns != nil {
		watch.Names, watch.Own = d.dns, d.config().DNSAddress(d.networks.Active)
		start("cluster DNS", d.dns.Run)
	}
	for _, f := range d.informerFactories() {
		f.Start(ctx.Done())
	}
	start("node agent", d.agent.Run)
	start("graceful shutdown", forever(d.handleHostShutdown))
	start("site power-off", d.sitePoweroff.Run)
	start("CSI drivers", forever(d.csi.run))
	start("DRA drivers", forever(d.draClaims.Drivers.Run))
	start("device plugins", forever(d.devices.run))
	startAll(d.networks.Feature(d.podNetwork.SetServiceRanges))
	startAll((&hardening.Manager{Node: d.node, Active: d.security, ProbeSourceChecks: d.podNetwork.ProbeSourceChecks}).Feature())
	start("cluster revision watch", d.watchRevisionRollback)
	start("machine identity", forever(d.refreshMachineIdentity))
	start("node IP watch", d.watchPrimaryIP)
	start("address change", d.awaitAddressChange)
	if d.cfg.Address != "" {
		start("listen address watch", func(ctx context.Context) error { return d.watchListenAddress(ctx, api) })
	}
	start("node capacity watch", d.watchHostCapacity)
	if d.networks.Active.Has(d.networks.Active.First().Other()) {
		start("secondary node IP watch", d.watchSecondaryIP)
	}
	start("pod network", d.podNetwork.Run)
	start("node failure detector", d.failureDetector.Run)
	start("silent node check", forever(d.checkSilentNodes))
	start("network policies", d.policy.enforcer.Run)
	start("network policy feed", forever(func(ctx context.Context) { d.policy.watchPolicyFeed(ctx, d.node.Kube.CoreV1().RESTClient()) }))
	start("local volumes", func(ctx context.Context) error { return d.storage.run(ctx, driver.Socket) })
	start("doctor probes", forever(d.prober.Run))
	start("node API", func(ctx context.Context) error { return d.serveKubeletAPI(ctx, api) })
	start("health", func(ctx context.Context) error { return d.server.RunHealth(ctx, health) })
	start("status", func(ctx context.Context) error { return d.serveStatus(ctx, status) })
	start("service rules", d.dataplane.Run)
	start("proxy health ports", forever(d.serveProxyPorts))
	start("LoadBalancer IP announcer", d.runBalancers)
	start("BGP", d.bgp.Run)
	start("services", func(ctx context.Context) error { return kube.Watch(ctx, watch, d.dataplane) })
	startAll(d.certs.Feature())
	start("API peers", forever(func(ctx context.Context) { d.client.Run(ctx, peerCheckPeriod) }))
	startAll(d.supply.Feature())
	startAll(legacySettingsFeature(d.node, d.networks, d.supply))
	start("time synchronization", forever(d.runTimeSync))
	start("systemd", forever(d.notifySystemd))
	start("health checks", forever(d.runHealthChecks))
	start("reload", forever(func(ctx context.Context) {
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
	for _, f := range d.informerFactories() {
		f.Shutdown()
	}
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, feature.ErrRestart) {
		return err
	}
	d.node.Log.Info("noded stopped; pods keep running")
	return nil
}
