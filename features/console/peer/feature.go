package peer

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/export"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

var errNotSynced = errors.New("this peer's API server has not loaded them yet")

// Console serves the console and the report on a running peer.
type Console struct {
	local        *feature.Peer
	sources      Sources
	localHistory func() timeline.History
}

// New returns a Console. It starts nothing.
func New(local *feature.Peer, sources Sources, localHistory func() timeline.History) *Console {
	sources.operations = local.Operations.Status
	sources.objects = export.LocalStore{Peer: local}.Objects
	sources.nodes = func() ([]*corev1.Node, error) {
		if nodes, synced := local.SyncedNodes(); synced {
			return nodes, nil
		}
		return nil, errNotSynced
	}
	setPodSources(&sources, local.API)
	// These two serve only requests, which come through the API server. Its authorizer and admission use the same informers.
	sources.namespaces = func() ([]*corev1.Namespace, error) {
		return local.API.Informers().Core().V1().Namespaces().Lister().List(labels.Everything())
	}
	sources.roleBindings = func() ([]*rbacv1.RoleBinding, error) {
		return local.API.Informers().Rbac().V1().RoleBindings().Lister().List(labels.Everything())
	}
	sources.history = func(ctx context.Context) (history, error) {
		peers := hostclient.Peers(local.Raft.Members(), local.Raft.ID(), local.Config.APIPort)
		return collectHistory(ctx, local.Hosts.Target, peers, local.Identity.Name, localHistory), nil
	}
	return &Console{local: local, sources: sources, localHistory: localHistory}
}

// Feature serves the console, the report, and this peer's timeline for those of the other peers.
func (c *Console) Feature() feature.Feature {
	s := newServer(c.sources)
	s.redactor.addSecrets = export.LocalStore{Peer: c.local}.AddSecrets
	s.apiURLs = func() (urls []string) {
		for _, member := range c.local.Raft.Members() {
			urls = append(urls, member.APIURLs...)
		}
		return urls
	}
	return feature.Feature{Routes: []hostapi.Handler{
		hostapi.Handle(consoleapi.Route, s.answer),
		hostapi.Handle(timelineRoute, func(context.Context, hostapi.None) (timeline.History, error) { return c.localHistory(), nil }),
		hostapi.HandleRaw(reportRoute, c.serveReport),
	}}
}

func setPodSources(sources *Sources, api feature.API) {
	informer := func() (cache.SharedIndexInformer, error) {
		if !api.Published() || !api.Informers().Core().V1().Pods().Informer().HasSynced() {
			return nil, errNotSynced
		}
		return api.Informers().Core().V1().Pods().Informer(), nil
	}
	sources.pods = func(namespace string, selector labels.Selector) ([]*podtable.Row, error) {
		pods, err := informer()
		if err != nil {
			return nil, err
		}
		return podtable.NewLister(pods).Pods(namespace).List(selector)
	}
	sources.podsOnNode = func(node string) ([]*podtable.Row, error) {
		pods, err := informer()
		if err != nil {
			return nil, err
		}
		index, err := cacheindex.RowsByNode(pods)
		if err != nil {
			return nil, err
		}
		return index.Get(node), nil
	}
	tracker := newPodTracker()
	sources.summarizePods = func(ctx context.Context) (podSummary, error) {
		pods, err := informer()
		if err != nil {
			return podSummary{}, err
		}
		if err := tracker.follow(ctx, pods); err != nil {
			return podSummary{}, err
		}
		return tracker.summary(), nil
	}
}
