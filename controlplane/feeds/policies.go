package feeds

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/controlplane/apiport"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/feed"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/kube"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Policies serves the network policy feed.
func Policies(p *feature.Peer) feature.Feature {
	policies := &policyFeed{Peer: p}
	return feature.Feature{
		Routes:     []hostapi.Handler{hostapi.HandleRaw(peerapi.PolicyFeedRoute, nodefeed.LimitAge(&policies.server).ServeHTTP)},
		ConnectAPI: policies.start,
	}
}

type policyFeed struct {
	*feature.Peer
	server feed.Server
}

// start streams to each node the network policies that apply to its pods, until ctx is
// cancelled. Every peer does this, using its API server's informers. It must be called before the API server runs.
func (p *policyFeed) start(ctx context.Context, api feature.APIServer) error {
	custom, err := dynamic.NewForConfig(api.LoopbackConfig())
	if err != nil {
		return fmt.Errorf("make client: %w", err)
	}
	f, err := kube.Follow(api.Informers(), custom, p.resourceMark)
	if err != nil {
		return err
	}
	f.LastWrite = api.LastWrite
	p.server = feed.Server{Source: f, Node: apiport.NodeName, Current: f.Current, Done: ctx.Done()}
	go func() {
		// Wait until the API responds, but not until it is ready: a KMS plugin outage must not delay pods.
		if cache.WaitForCacheSync(ctx.Done(), api.Informers().Core().V1().Namespaces().Informer().HasSynced) {
			f.Run(ctx)
		}
	}()
	return nil
}

// resourceMark implements kube.Marks. It reads only keys from the store, because listing through the API would encode every pod
// in the cluster.
func (p *policyFeed) resourceMark(ctx context.Context, resource schema.GroupResource, name string) (kube.Mark, error) {
	if err := p.Raft.ReadIndex(ctx); err != nil {
		return kube.Mark{}, err
	}
	dir := "/registry/" + resource.Resource
	switch resource {
	case v1.Resource("nodes"):
		dir = "/registry/minions"
	case kube.ClusterResource, kube.Definitions.GroupResource():
		dir = "/registry/" + resource.Group + "/" + resource.Resource
	}
	keys := &pb.RangeRequest{Key: []byte(dir + "/" + name), KeysOnly: true}
	if name == "" {
		keys.RangeEnd = []byte(dir + "0") // '0' is the byte after '/'
	}
	found, err := p.Store.Range(keys)
	if err != nil {
		return kube.Mark{}, err
	}
	m := kube.Mark{Revision: found.Header.Revision, Count: len(found.Kvs)}
	for _, kv := range found.Kvs {
		m.Newest = max(m.Newest, kv.ModRevision)
	}
	return m, nil
}
