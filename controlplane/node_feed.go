package controlplane

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/internal/nodefeed"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// registerNodeFeed adds the route of the node feed. start must be called before the API server runs, and the feed ends with
// its context.
func (p *Peer) registerNodeFeed(conf *apiserver.Config) (start func(context.Context, *apiserver.Server) error) {
	server := nodefeed.NewServer(nodeFeedStore{p.store, p.node}, peerhttp.NodeName)
	conf.Handlers[nodefeed.Path] = server
	conf.Streams = append(conf.Streams, nodefeed.Path)
	return func(ctx context.Context, api *apiserver.Server) error {
		if _, err := api.Informers().Core().V1().Nodes().Informer().AddEventHandler(server.EventHandler()); err != nil {
			return fmt.Errorf("watch the Nodes for the node feed: %w", err)
		}
		go server.Run(ctx)
		return nil
	}
}

// nodeFeedStore implements nodefeed.Store.
type nodeFeedStore struct {
	*store.Store
	raft *raftfsm.Node
}

func (s nodeFeedStore) ReadIndex(ctx context.Context) error { return s.raft.ReadIndex(ctx) }

func (s nodeFeedStore) NodeRevisions() (map[string]int64, int64, error) {
	const dir = "/registry/minions"
	found, err := s.Range(&pb.RangeRequest{Key: []byte(dir + "/"), RangeEnd: []byte(dir + "0"), KeysOnly: true}) // '0' is the byte after '/'
	if err != nil {
		return nil, 0, err
	}
	revisions := make(map[string]int64, len(found.Kvs))
	for _, kv := range found.Kvs {
		revisions[string(kv.Key[len(dir)+1:])] = kv.ModRevision
	}
	return revisions, found.Header.Revision, nil
}
