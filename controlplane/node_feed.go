package controlplane

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/internal/apiport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/nodefeed"
	"github.com/tripod-cluster/tripod/internal/peerapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// newNodeFeed returns the route of the node feed. start must be called before the API server runs, and the feed ends with
// its context. It returns the API server's readiness check, extended to send each result to the nodes.
func (p *Peer) newNodeFeed() (route hostapi.Handler, start func(context.Context, *apiserver.Server) (checkReady func() error, err error)) {
	server := nodefeed.NewServer(nodeFeedStore{p.store, p.node}, apiport.NodeName)
	route = hostapi.HandleRaw(peerapi.NodeFeedRoute, nodefeed.LimitAge(server).ServeHTTP)
	return route, func(ctx context.Context, api *apiserver.Server) (func() error, error) {
		if _, err := api.Informers().Core().V1().Nodes().Informer().AddEventHandler(server.EventHandler()); err != nil {
			return nil, fmt.Errorf("watch the Nodes for the node feed: %w", err)
		}
		go server.Run(ctx)
		go server.PublishSettings(ctx, p.nodeSettings, records.Store{Local: p.store}.Changes(ctx, "/tripod/"), p.log)
		return func() error {
			err := api.Ready()
			server.SetReady(err == nil)
			return err
		}, nil
	}
}

// nodeSettings reads the settings that the node feed sends. A feature that fails does not hold back the others.
func (p *Peer) nodeSettings(ctx context.Context) (s nodefeed.Settings, err error) {
	err = errors.Join(p.security.AddNodeSettings(&s), p.certs.AddNodeSettings(&s), p.dualStack.AddNodeSettings(ctx, &s), p.artifacts.AddNodeSettings(&s))
	return s, err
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
