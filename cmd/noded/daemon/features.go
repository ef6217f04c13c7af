package daemon

import (
	"context"
	"os"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/health/healthmetrics"
	"github.com/tripod-cluster/tripod/features/ceph/node/daemons"
	diagnosticsnode "github.com/tripod-cluster/tripod/features/diagnostics/node"
	"github.com/tripod-cluster/tripod/features/diagnostics/node/nodeprobe"
	hardwarenode "github.com/tripod-cluster/tripod/features/hardware/node"
	powernode "github.com/tripod-cluster/tripod/features/power/node"
	"github.com/tripod-cluster/tripod/features/security/node/cis"
	"github.com/tripod-cluster/tripod/features/security/node/hardening"
	sitednsnode "github.com/tripod-cluster/tripod/features/sitedns/node"
	supplynode "github.com/tripod-cluster/tripod/features/supply/node"
	upgradenode "github.com/tripod-cluster/tripod/features/upgrade/node"
	usagenode "github.com/tripod-cluster/tripod/features/usage/node"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// features lists everything that noded runs, serves and warns about. reloads delivers SIGHUP.
func (d *daemon) features(reloads <-chan os.Signal) (list feature.List) {
	n := d.node
	checker := d.newHealthChecker(func() []health.Warning { return list.Warnings() })
	checker.prober = d.newProber(checker)
	hardener := &hardening.Manager{Node: n, Active: d.security, ProbeSourceChecks: d.podNetwork.ProbeSourceChecks}
	reload := &reloader{node: n, onSignal: d.site.Retry, config: d.config, dataplane: d.dataplane, podCIDRs: d.networks.Active.Pods, signals: reloads, started: checker.startReported}
	usage := &usagenode.Reporter{Node: n.Name, HostUsage: d.agent.HostUsage, Claims: d.agent.ClaimUsage, Pools: d.storage.driver.Pools, Warnings: checker.tracker.Active}
	list = feature.List{
		sitednsnode.Feature(n, d.dns, d.networks.Active),
		d.standbyFeature(),
		agentFeature(n, d.agent),
		powernode.Feature(n, d.agent),
		feature.Of(feature.Forever("CSI drivers", d.csi.run)),
		feature.Of(feature.Forever("DRA drivers", d.draClaims.Drivers.Run)),
		feature.Of(feature.Forever("device plugins", d.devices.run)),
		d.networks.Feature(d.podNetwork.SetServiceRanges),
		hardener.Feature(),
		cis.Inspector{Node: n, Settings: d.security, ClientCert: d.certs.Client, Policies: d.policy.enforcer, OtherCNI: d.podNetwork.Other}.Feature(),
		feature.Of(feature.Task{Name: "cluster revision watch", Run: d.revision.watchRevisionRollback}),
		d.addresses.Feature(d.loadBalancers.l2Announcer.Addresses),
		feature.Of(feature.Task{Name: "pod network", Run: d.podNetwork.Run}),
		d.failureDetector.Feature(),
		d.policy.feature(n.Kube.CoreV1().RESTClient()),
		connectionExplainer{agent: d.agent, networks: d.networks, policy: d.policy, security: d.security}.feature(),
		d.storage.feature(),
		d.ceph.Feature(),
		daemons.Feature(n),
		d.backupFeature(),
		usage.Feature(),
		diagnosticsnode.Feature(checker.prober),
		d.serviceProxyFeature(),
		d.loadBalancers.feature(),
		d.certs.Feature(d.agent.Node),
		d.api.feature(),
		d.supply.Feature(),
		upgradenode.Feature(d.node, Upkeep),
		supplynode.BlobRelay(d.api.client, d.agent.ImageDirs),
		timeSyncFeature(n),
		hardwareHealthFeature(n),
		checker.feature(),
		d.siteSettingsFeature(reload.reload),
		feature.Of(feature.Forever("reload", reload.run)),
	}
	return list
}

// hardwareHealthFeature is empty in a noded that is not the host's service, such as that of a test.
func hardwareHealthFeature(n *feature.Node) feature.Feature {
	if !isHostService() {
		return feature.Feature{}
	}
	monitor := hardwarenode.NewMonitor(n.Name)
	return feature.Feature{Tasks: []feature.Task{feature.Forever("hardware health", monitor.Run)}, Warnings: monitor.Warnings}
}

func (d *daemon) newHealthChecker(featureWarnings func() []health.Warning) *healthChecker {
	h := &healthChecker{api: d.api, startReported: make(chan struct{}), featureWarnings: featureWarnings, statusCollector: statusCollector{
		node: d.node, validator: d.validator, certs: d.certs, networks: d.networks, addresses: d.addresses, supply: d.supply,
		agent: d.agent, podNetwork: d.podNetwork, failureDetector: d.failureDetector, policy: d.policy,
		dataplane: d.dataplane, loadBalancers: d.loadBalancers, dns: d.dns, storage: d.storage, csi: d.csi,
	}}
	d.metrics.MustRegister(healthmetrics.Collector{Tracker: &h.tracker})
	return h
}

func (d *daemon) newProber(checker *healthChecker) *nodeprobe.Prober {
	doctor := diagnosticsnode.Doctor{
		Node: d.node, CIDRs: d.networks.Active, Agent: d.agent, Services: d.serviceInformers.Core().V1().Services().Lister(),
		Warnings:  func(ctx context.Context) []health.Warning { return checker.fullStatus(ctx).Health },
		Upstreams: d.dnsUpstreams,
		Announced: d.loadBalancers.l2Announcer.Addresses,
	}
	return doctor.NewProber(nodeprobe.Config{
		Network: d.podNetwork, Resolvers: podResolvers(d.node.Config(), d.networks.Active), Pools: d.storage.pools, Registry: d.certs.PeerTransport,
		HasIsolatedPods: func() bool { return d.policy.enforcer.Status().Pods > 0 },
	})
}
