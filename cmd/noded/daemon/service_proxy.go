package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/conntrack"
	"github.com/tripod-cluster/tripod/dataplane/kube"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/internal/kube/relist"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// PlaneOptions converts the proxy settings to the options of the Service data plane.
func PlaneOptions(c config.Config, pods networks.Ranges, log *slog.Logger) modes.Options {
	o := modes.Options{Mode: c.Proxy.Mode, Scheduler: c.Proxy.Scheduler, MasqueradeAll: c.Proxy.MasqueradeAll, MasqueradeBit: &c.Proxy.MasqueradeBit, LocalhostNodePorts: c.Proxy.LocalhostNodePorts,
		ClusterCIDRs: pods, Logger: log}
	for _, p := range c.Proxy.NodePortAddresses {
		o.NodePortAddresses = append(o.NodePortAddresses, netip.MustParsePrefix(p))
	}
	return o
}

func newDataplane(options modes.Options, reg prometheus.Registerer) (*dataplane.Dataplane, error) {
	backend, err := modes.Open(options)
	if err != nil {
		return nil, fmt.Errorf("service rules: %w", err)
	}
	stale, err := modes.Others(options)
	if err != nil {
		options.Logger.Warn("cannot check for leftover rules of other proxy modes", "err", err)
	}
	flows, err := conntrack.New()
	if err != nil {
		return nil, fmt.Errorf("service rules: %w", err)
	}
	return dataplane.New(dataplane.Config{Backend: backend, Stale: stale, Flows: flows, Logger: options.Logger, Registerer: reg})
}

// newServiceInformers returns the informers of all Services and EndpointSlices.
func newServiceInformers(client kubernetes.Interface) informers.SharedInformerFactory {
	factory := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(kube.Slim))
	factory.InformerFor(&v1.Service{}, func(api kubernetes.Interface, _ time.Duration) cache.SharedIndexInformer {
		return relist.NewInformer(api.CoreV1().RESTClient(), "services", &v1.Service{})
	})
	factory.InformerFor(&discoveryv1.EndpointSlice{}, func(api kubernetes.Interface, _ time.Duration) cache.SharedIndexInformer {
		return relist.NewInformer(api.DiscoveryV1().RESTClient(), "endpointslices", &discoveryv1.EndpointSlice{})
	})
	return factory
}

// serviceProxyFeature connects the watch of Services to the data plane and to cluster DNS.
func (d *daemon) serviceProxyFeature() feature.Feature {
	watch := kube.Config{Services: d.serviceInformers.Core().V1().Services(), Slices: d.serviceInformers.Discovery().V1().EndpointSlices(), NodeName: d.node.Name,
		Nodes: d.node.Informers.Core().V1().Nodes(), Hosts: d.failureDetector, Proxy: proxySettings{d.node}, ProxyChanged: d.config.proxyModeChanged, Logger: d.node.Log}
	if d.dns != nil {
		watch.Names, watch.Own = d.dns, d.node.Config().DNSAddress(d.networks.Active)
	}
	return feature.Of(
		feature.Task{Name: "service rules", Run: d.dataplane.Run},
		feature.Forever("proxy health ports", func(ctx context.Context) { serveProxyPorts(ctx, d.node, d.dataplane, d.config.reloaded) }),
		feature.Task{Name: "services", Run: func(ctx context.Context) error { return kube.Watch(ctx, watch, d.dataplane) }},
	)
}
