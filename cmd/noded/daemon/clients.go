package daemon

import (
	"context"
	"fmt"
	"math/rand/v2"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/features/security/node/certs"
	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
	"github.com/tripod-cluster/tripod/nodeagent/clustertime"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// dedicatedAPIClients are API clients with rate limiters of their own, so that one kind of request cannot delay another.
type dedicatedAPIClients struct {
	// heartbeat renews the Lease and reports the Node's status. Its callers pace themselves.
	heartbeat kubernetes.Interface
	// tokenReviews sends TokenReviews, which any client of the node's API port can trigger.
	tokenReviews kubernetes.Interface
	// accessReviews sends SubjectAccessReviews, which only authenticated clients can trigger.
	accessReviews kubernetes.Interface
}

func newDedicatedAPIClients(base *rest.Config) (c dedicatedAPIClients, err error) {
	for client, qps := range map[*kubernetes.Interface]float32{&c.heartbeat: -1, &c.tokenReviews: 50, &c.accessReviews: 50} {
		conf := rest.CopyConfig(base)
		conf.QPS, conf.Burst = qps, 100
		if *client, err = kubernetes.NewForConfig(conf); err != nil {
			return c, fmt.Errorf("create the API client: %w", err)
		}
	}
	return c, nil
}

// apiClient is the node's connection to the peers.
type apiClient struct {
	node              *feature.Node
	client            *peers.Client
	dedicated         dedicatedAPIClients
	clock             clustertime.Clock
	writes            apiWriteTracker
	metrics           requestMetrics
	watches           watchmux.Demux
	endpointInformers informers.SharedInformerFactory // the EndpointSlices of the API server
}

// newAPIClient also sets n.Kube.
func newAPIClient(n *feature.Node, certificates *certs.Manager) (a *apiClient, err error) {
	a = &apiClient{node: n}
	peerCheck := peerCheckPolicy{node: n, writes: &a.writes, readyWithin: n.Feed.PeerReadyWithin, jitter: rand.Float64()}
	a.client = peers.NewClient(peers.ClientConfig{Set: n.Peers, Roots: certificates.CAs.Roots, Certificate: certificates.Client.Certificate, SkipCheck: peerCheck.maySkip, Logger: n.Log,
		Wrap: nodefeed.NewWriteClient(n.Feed).Wrap})
	conf := a.client.Config("noded/" + version.Get().GitVersion)
	// Starting a pod takes about seven requests, and a hundred pods should not be throttled on the client. API Priority
	// and Fairness protects the server.
	conf.QPS, conf.Burst = 200, 800
	n.Feed.CarryWatches(&a.watches)
	conf.Wrap(a.watches.Wrap)
	conf.Wrap(a.clock.Watch)
	conf.Wrap(a.writes.wrap)
	a.metrics = newRequestMetrics()
	conf.Wrap(a.metrics.wrap)
	if n.Kube, err = kubernetes.NewForConfig(conf); err != nil {
		return nil, fmt.Errorf("create the API client: %w", err)
	}
	if a.dedicated, err = newDedicatedAPIClients(conf); err != nil {
		return nil, err
	}
	return a, nil
}

// watchPeers keeps the list of peers current once endpointInformers runs, and calls changed after each update.
func (a *apiClient) watchPeers(changed func()) error {
	a.endpointInformers = informers.NewSharedInformerFactoryWithOptions(a.node.Kube, 0, informers.WithNamespace(metav1.NamespaceDefault),
		informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelServiceName + "=kubernetes" }))
	slices := a.endpointInformers.Discovery().V1().EndpointSlices().Informer()
	update := func(o any) {
		if err := a.node.Peers.Update(peers.FromSlice(o.(*discoveryv1.EndpointSlice))); err != nil {
			a.node.Log.Warn("cannot save the list of API peers", "err", err)
		}
		changed()
	}
	_, err := slices.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: update, UpdateFunc: func(_, o any) { update(o) }})
	return err
}

func (a *apiClient) feature() feature.Feature {
	return feature.Feature{
		Tasks:    []feature.Task{feature.Forever("API peers", func(ctx context.Context) { a.client.Run(ctx, peerCheckPeriod) })},
		Warnings: a.feedWarnings,
	}
}

func (a *apiClient) feedWarnings() []health.Warning {
	err := a.node.Feed.Denial()
	if err == nil {
		return nil
	}
	return []health.Warning{health.Newf(health.NodeFeedDenied, a.node.Name,
		"the peer denies the node feed, so this node receives no changes of the cluster's CAs, networks and settings: %v", err)}
}
