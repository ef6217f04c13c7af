package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-base/version"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/dataplane"
	cephnode "github.com/tripod-cluster/tripod/features/ceph/node"
	"github.com/tripod-cluster/tripod/features/disks/driver"
	"github.com/tripod-cluster/tripod/features/fencing/failuredetector"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	podlogsnode "github.com/tripod-cluster/tripod/features/podlogs/node"
	readdressnode "github.com/tripod-cluster/tripod/features/readdress/node"
	"github.com/tripod-cluster/tripod/features/security/node/certs"
	"github.com/tripod-cluster/tripod/features/security/node/cis"
	"github.com/tripod-cluster/tripod/features/security/node/hardening"
	siteconfignode "github.com/tripod-cluster/tripod/features/siteconfig/node"
	supplynode "github.com/tripod-cluster/tripod/features/supply/node"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/dra"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/network"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/nodeagent/standby"
)

// Run runs the node daemon until ctx is cancelled or a component fails. Containers keep running afterwards. load
// rereads noded.yaml, of which file is the content.
func Run(ctx context.Context, file config.Config, load func() (config.Config, error)) error {
	settings := &configuration{reloaded: make(chan struct{}, 1), proxyModeChanged: make(chan struct{}, 1), syslogReloaded: make(chan struct{}, 1)}
	log := journal.New(&settings.logLevel)
	site, cfg, err := siteconfignode.Start(file, load, func(c config.Config) error { return checkSiteSettings(c, nil) }, log)
	if err != nil {
		return err
	}
	settings.cfg = cfg
	err = runWith(ctx, settings, site, log)
	site.Stopped(err) // It is not deferred, because a panic is no orderly stop.
	return err
}

func runWith(ctx context.Context, settings *configuration, site *siteconfignode.Manager, log *slog.Logger) error {
	d, err := newDaemon(settings, site, log)
	if d != nil {
		defer d.closeStandbyLink()
	}
	if err != nil {
		return err
	}
	return d.run(ctx)
}

// rootCAMaxAgeIntervals is the time between reads of a current copy of the root CA ConfigMap, in scaled intervals.
const rootCAMaxAgeIntervals = 60

// daemon creates and connects the components of one noded process. Each component guards its own state, and the fields do
// not change once the features run.
type daemon struct {
	node      *feature.Node
	config    *configuration
	site      *siteconfignode.Manager
	validator configValidator
	api       *apiClient
	certs     *certs.Manager
	security  security.Settings // the settings that this process runs with
	networks  *networksnode.Manager
	addresses *readdressnode.Manager
	supply    *supplynode.Manager
	metrics   *prometheus.Registry

	serviceInformers informers.SharedInformerFactory // Services and EndpointSlices, for pod environment variables, the proxy and DNS
	revision         revisionWatch
	standby          *standby.Link
	podNetwork       *network.Network
	failureDetector  *failuredetector.Detector
	policy           networkPolicyGate
	dns              *clusterdns.Server // nil if another server provides cluster DNS
	csi              *csiDrivers
	draClaims        *dra.Claims
	devices          *deviceManager
	agent            *nodeagent.Agent
	endedLogs        *podlogsnode.Archive
	startup          *startup
	storage          storage
	ceph             *cephnode.Client
	dataplane        *dataplane.Dataplane
	loadBalancers    *loadBalancers
}

func newDaemon(settings *configuration, site *siteconfignode.Manager, log *slog.Logger) (*daemon, error) {
	d, cfg := &daemon{config: settings, site: site, metrics: prometheus.NewRegistry()}, settings.current()
	d.node = &feature.Node{Log: log, Config: d.config.current, LoadConfig: site.LoadConfig, CheckNextStart: func() error {
		_, _, err := d.validator.checkConfigForNextStart()
		return err
	}}
	d.certs = &certs.Manager{Node: d.node}
	d.networks = &networksnode.Manager{Node: d.node}
	d.supply = &supplynode.Manager{Node: d.node}
	level, err := cfg.Level()
	if err != nil {
		return nil, err
	}
	d.config.logLevel.Set(level)
	slog.SetDefault(d.node.Log)
	kubelog.Redirect(d.node.Log.With("from", "client").Handler())

	if err := errors.Join(cfg.Doubts, Check(cfg)); err != nil {
		d.node.Log.Warn("noded.yaml has settings that this node cannot apply", "err", err)
	}

	if err := d.initIdentity(cfg); err != nil {
		return nil, err
	}
	if d.security.Profile == security.CIS {
		cis.RestrictServiceFiles(d.node)
	}
	removeStaleFencingFilter(d.node.Log)
	return d, d.initComponents(cfg)
}

// initIdentity loads the node's name, certificates and addresses, and creates its API clients.
func (d *daemon) initIdentity(cfg config.Config) error {
	paths := bootstrap.Paths{Root: cfg.StateDir}
	pair, err := paths.LoadClient()
	if errors.Is(err, os.ErrNotExist) {
		return bootstrap.MissingStateError(cfg.StateDir, cfg.Dir)
	}
	if err != nil {
		return err
	}
	if d.node.Name, err = bootstrap.NodeName(pair); err != nil {
		return err
	}
	if err := errors.Join(paths.CloneError(), checkNodeName(cfg, d.node.Name)); err != nil {
		return err
	}
	if err := paths.AdoptIdentity(); err != nil {
		d.node.Log.Warn("cannot record this machine's identity; noded will not detect a clone of this host", "err", err)
	}
	if err := (bootstrap.Joined{Node: d.node.Name, StateDir: cfg.StateDir}).Save(cfg.Dir); err != nil {
		d.node.Log.Warn("cannot record that this host has joined; noded will not detect an unmounted state directory", "err", err)
	}
	if d.certs.CAs, err = bootstrap.OpenTrust(paths, d.node.Log); err != nil {
		return err
	}
	if d.node.Peers, err = peers.Open(paths.Peers()); err != nil {
		return err
	}
	d.certs.Client, err = bootstrap.NewManager(bootstrap.ManagerConfig{Path: paths.ClientCert(), Node: d.node.Name, Logger: d.node.Log,
		Issuer: d.certs.CAs.Issuer, Changed: func() { d.api.client.CloseConnections() }})
	if err != nil {
		return err
	}
	d.node.Feed = nodefeed.NewReceiver(d.node.Log)
	if d.api, err = newAPIClient(d.node, d.certs); err != nil {
		return err
	}
	known, err := networksnode.Known(paths, d.node.Peers.Candidates(), func() (networks.Networks, error) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		return bootstrap.AskNetworks(ctx, d.node.Kube.CoreV1().RESTClient())
	})
	if err != nil {
		return err
	}
	if d.security, err = hardening.StartupSettings(cfg.StateDir, d.node.Kube.CoreV1().RESTClient(), d.node.Log); err != nil {
		return err
	}
	d.networks.Active = known.With(cfg.Networks())
	if d.addresses, err = readdressnode.New(d.node, d.networks.Active); err != nil {
		return err
	}
	d.certs.Serving, err = bootstrap.NewManager(bootstrap.ManagerConfig{Path: paths.ServingCert(), Node: d.node.Name, Logger: d.node.Log,
		Names: func() ([]string, []netip.Addr) { return []string{d.node.Name}, d.addresses.IPs },
		Ready: d.addresses.AwaitNodeAddresses, Issuer: d.certs.CAs.Issuer})
	return err
}

// initComponents creates all components, without starting them.
func (d *daemon) initComponents(cfg config.Config) error {
	reg := d.metrics
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	reg.MustRegister(d.api.metrics.count, d.api.metrics.duration)
	reg.MustRegister(d.certs.Metrics()...)

	d.node.Informers = informers.NewSharedInformerFactory(d.node.Kube, 0)
	d.node.Informers.Networking().V1().ServiceCIDRs().Informer()
	d.node.Informers.InformerFor(&v1.Node{}, func(api kubernetes.Interface, _ time.Duration) cache.SharedIndexInformer {
		return d.node.Feed.NewInformer(api.CoreV1())
	})
	if err := d.api.watchPeers(d.supply.UpdateRegistryMirrors); err != nil {
		return err
	}

	d.serviceInformers = newServiceInformers(d.node.Kube)
	d.revision = revisionWatch{node: d.node, serviceInformers: d.serviceInformers, leaseResourceVersions: make(chan string, 1)}

	err := d.openStandbyLink(cfg)
	if err != nil {
		return err
	}
	d.podNetwork, err = network.New(d.withNetworkCallbacks(network.Config{
		NodeName: d.node.Name, NodeIPs: d.addresses.IPs, Mode: network.Mode(cfg.Network.Mode), VXLAN: network.VXLANMode(cfg.Network.VXLAN), VXLANPort: cfg.Network.VXLANPort,
		MTU: cfg.Network.MTU, PodCIDRs: cfg.PodCIDRs(), ClusterCIDRs: d.networks.Active.Pods, ServiceCIDRs: d.networks.Active.Services,
		DNS: cfg.DNSAddress(d.networks.Active), APIPort: apiPort(d.node.Peers.Candidates()), CNIConfDir: cfg.Network.CNIConfDir, CNIBinDirs: cfg.Network.CNIBinDirs, Nodes: d.node.Informers.Core().V1().Nodes(), Logger: d.node.Log,
		TableOwner: d.standby.Tables,
	}))
	if err != nil {
		return err
	}
	if d.failureDetector, err = failuredetector.New(d.node, d.addresses.IPs[0], d.api.clock.Now); err != nil {
		return err
	}
	if d.policy, err = newNetworkPolicyGate(cfg, d.node.Name, d.node.Kube, d.podNetwork.Other, d.standby.Tables, d.node.Log); err != nil {
		return err
	}
	capacity, _ := cfg.CapacityList() // checked when the file was read
	reserved, _ := cfg.ReservedList()
	taints, _ := cfg.TaintList()
	if d.csi, err = newCSIDrivers(kubeletRoot, d.node.Name, d.node.Kube, d.api.clock.Now, d.node.Log); err != nil {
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
	d.endedLogs = openEndedLogs(cfg, d.node.Log)
	d.agent, err = nodeagent.New(withPodSettings(hardening.WithProfile(cfg, d.security), nodeagent.Config{
		NodeName: d.node.Name, Client: d.node.Kube, NodeIPs: d.addresses.IPs, Services: d.serviceInformers.Core().V1().Services(), CRIEndpoint: cfg.CRIEndpoint, RootDir: cfg.StateDir, ImagesDir: cfg.ImagesDir,
		CgroupDriver: cfg.CgroupDriver, SandboxImage: cfg.SandboxImage, Capacity: capacity, SystemReserved: withCephMemory(reserved), NodeLabels: cfg.Labels, NodeTaints: taints,
		ClusterDomain: cfg.ClusterDomain, ClusterDNS: podResolvers(cfg, d.networks.Active), DaemonPort: int32(cfg.Port), MaxPods: cfg.MaxPods, Sysctls: cfg.AllowedUnsafeSysctls,
		HeartbeatClient: d.api.dedicated.heartbeat, LeaseRenewed: d.revision.onLeaseRenewed,
		PoliciesPossible: d.policy.enforcer.PoliciesPossible,
		EndedLogs:        d.endedLogs,
		RestoredDigest:   d.supply.RestoredDigests(d.api.client),
		RootCA:           d.certs.RootCA, RootCAPollInterval: func() time.Duration { return rootCAMaxAgeIntervals * d.node.ScaledInterval() },
		Volumes: kinds, VolumesInUse: inUse, KubeletPods: KubeletPods, Parts: []parts.Part{d.devices, d.draClaims, podFilterGate{d.podNetwork}, d.policy, shaper}, Network: d.podNetwork, Now: d.api.clock.Now, Logger: d.node.Log, Registerer: reg,
	}))
	if err != nil {
		return err
	}
	d.startup = newStartup(func() bool { return d.podNetwork.Routed() && d.agent.ReadyPodsConfirmed() })
	d.storage = openStorage(cfg, d.node.Name, d.node.Log)
	d.csi.agent, d.ceph = d.agent, d.newCephClient()
	d.csi.plugins.AddBuiltin(plugins.Plugin{Type: registration.CSIPlugin, Name: disks.Driver, Endpoint: driver.Socket, Versions: []string{"1.0.0"}})
	d.validator = configValidator{node: d.node, networks: d.networks, imageDirs: d.agent.ImageDirs}
	if d.dataplane, err = newDataplane(PlaneOptions(cfg, d.networks.Active.Pods, d.node.Log), reg); err != nil {
		return err
	}
	return d.initLoadBalancers(reg)
}

// run runs every feature until ctx is cancelled or one of them fails. Containers keep running afterwards.
func (d *daemon) run(ctx context.Context) error {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)

	features := d.features(hup)
	servers, err := d.servers(features.Routes())
	if err != nil {
		return err
	}
	factories := []informers.SharedInformerFactory{d.node.Informers, d.api.endpointInformers, d.serviceInformers}
	starting := func(ctx context.Context) {
		d.node.Log.Info("noded starts", "node", d.node.Name, "ip", d.addresses.IPs[0].String(), "version", version.Get().GitVersion, "peers", strings.Join(d.node.Peers.Candidates(), " "))
		for _, f := range factories {
			f.Start(ctx.Done())
		}
	}
	err = append(features, servers...).Run(ctx, starting, notifyStopping)
	for _, f := range factories {
		f.Shutdown()
	}
	if err != nil {
		return err
	}
	d.node.Log.Info("noded stopped; pods keep running")
	return nil
}
