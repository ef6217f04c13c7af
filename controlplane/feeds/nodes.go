// Package feeds connects the node feed and the network policy feed to a peer's store and API server.
package feeds

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/controlplane/apiport"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// Nodes serves the node feed. features is a function, because the list includes the result.
func Nodes(p *feature.Peer, features func() feature.List) feature.Feature {
	server := nodefeed.NewServer(nodeFeedStore{p.Store, p.Raft}, apiport.NodeName)
	server.CarryWatches()
	return feature.Feature{
		Routes:   []hostapi.Handler{hostapi.HandleRaw(peerapi.NodeFeedRoute, nodefeed.LimitAge(server).ServeHTTP)},
		APIReady: server.SetReady,
		ConnectAPI: func(ctx context.Context, api feature.APIServer) error {
			if _, err := api.Informers().Core().V1().Nodes().Informer().AddEventHandler(server.EventHandler()); err != nil {
				return fmt.Errorf("watch the Nodes for the node feed: %w", err)
			}
			server.Connect(api.NodeSessions())
			go server.Run(ctx)
			go server.PublishSettings(ctx, features().NodeSettings, p.Records.Changes(ctx, "/tripod/"), p.Log)
			return nil
		},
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
