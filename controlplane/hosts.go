package controlplane

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/internal/hostclient"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// hostClient returns a client for requests to the peers and nodes.
func (p *Peer) hostClient() *hostclient.Client { return hostclient.New(p.pkiDir()) }

func (p *Peer) nodeTarget(node *corev1.Node) hostapi.Target {
	return p.hostClient().Target(hostclient.ForNode(node))
}

// listHosts returns the peers and nodes, as hostclient.Directory.List does.
func (p *Peer) listHosts(ctx context.Context) (hostclient.Hosts, error) {
	return hostclient.Directory{Raft: p.node, APIPort: p.cfg.APIPort, CachedNodes: p.syncedNodes}.List(ctx)
}

// syncedNodes returns the cached Nodes, or false if the cache has not synced.
func (p *Peer) syncedNodes() ([]*corev1.Node, bool) {
	if p.id.Alone { // The Nodes of a test restore belong to the production cluster, and must not be contacted.
		return nil, true
	}
	server := p.api.Server()
	if server == nil || !server.Informers().Core().V1().Nodes().Informer().HasSynced() {
		return nil, false
	}
	return p.api.CachedNodes(), true
}

// onLeader returns a function that calls route on the leader, or local if no other peer is known to lead.
func onLeader[Request, Response any](p *Peer, route hostapi.Route[Request, Response], timeout time.Duration,
	local func(context.Context, Request) (Response, error),
) func(context.Context, Request) (Response, error) {
	return func(ctx context.Context, request Request) (Response, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		leader, _ := p.node.Leader()
		for _, member := range p.node.Members() {
			if member.ID == leader && leader != p.node.ID() && len(member.APIURLs) > 0 {
				response, err := hostapi.Call(ctx, hostapi.Endpoint{Client: p.problems.PeerClient, URL: member.APIURLs[0]}, route, request)
				if errors.Is(err, hostapi.ErrUnreachable) || errors.Is(err, hostapi.ErrUnsupported) {
					err = fmt.Errorf("cannot ask the leader (%w): run this on %s", err, member.Name)
				}
				return response, err
			}
		}
		return local(ctx, request)
	}
}
