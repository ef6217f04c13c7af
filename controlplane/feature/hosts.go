package feature

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// NodeTarget returns the target for requests to a node.
func (p *Peer) NodeTarget(node *corev1.Node) hostapi.Target {
	return p.Hosts.Target(hostclient.ForNode(node))
}

// ListHosts returns the peers and nodes, as hostclient.Directory.List does.
func (p *Peer) ListHosts(ctx context.Context) (hostclient.Hosts, error) {
	return hostclient.Directory{Raft: p.Raft, APIPort: p.Config.APIPort, CachedNodes: p.SyncedNodes}.List(ctx)
}

// SyncedNodes returns the cached Nodes, or false if the cache has not synced.
func (p *Peer) SyncedNodes() ([]*corev1.Node, bool) {
	if p.Identity.Alone { // The Nodes of a test restore belong to the production cluster, and must not be contacted.
		return nil, true
	}
	if !p.API.Published() || !p.API.Informers().Core().V1().Nodes().Informer().HasSynced() {
		return nil, false
	}
	return p.API.CachedNodes(), true
}

// OnLeader returns a function that calls route on the leader, or local if no other peer is known to lead.
func OnLeader[Request, Response any](p *Peer, route hostapi.Route[Request, Response], timeout time.Duration,
	local func(context.Context, Request) (Response, error),
) func(context.Context, Request) (Response, error) {
	return func(ctx context.Context, request Request) (Response, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		leader, name := p.OtherLeader(timeout)
		if leader == nil {
			return local(ctx, request)
		}
		response, err := hostapi.Call(ctx, leader, route, request)
		if errors.Is(err, hostapi.ErrUnreachable) || errors.Is(err, hostapi.ErrUnsupported) {
			err = fmt.Errorf("cannot ask the leader (%w): run this on %s", err, name)
		}
		return response, err
	}
}

// OtherLeader returns the leader and its name, or nil if no other peer is known to lead. Its answers may take until timeout.
func (p *Peer) OtherLeader(timeout time.Duration) (hostapi.Target, string) {
	leader, _ := p.Raft.Leader()
	for _, member := range p.Raft.Members() {
		if member.ID == leader && leader != p.Raft.ID() && len(member.APIURLs) > 0 {
			return hostapi.Endpoint{Client: p.Hosts.PeersWithTimeout(timeout), URL: member.APIURLs[0]}, member.Name
		}
	}
	return nil, ""
}

// MemberNames returns the names of the cluster's peers by ID.
func (p *Peer) MemberNames() map[string]string {
	names := map[string]string{}
	for _, m := range p.Raft.Members() {
		names[m.ID.String()] = m.Name
	}
	return names
}
