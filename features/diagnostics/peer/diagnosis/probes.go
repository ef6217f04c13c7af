package diagnosis

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// sessionTimeout applies to the start and to the end of a session.
const sessionTimeout = 10 * time.Second

// probedNode collects what is exchanged with one node of the sample.
type probedNode struct {
	host     hostclient.Host
	endpoint doctor.Endpoint
	request  doctor.ProbeRequest
	response doctor.ProbeResponse
	finish   doctor.FinishResponse
	err      error
}

// probe runs the active probes.
func (c Coordinator) probe(ctx context.Context, responded []inspectedHost, peerCount int, hasQuorum bool, options doctor.Options) (results []health.Result) {
	request := doctor.ProbeRequest{Session: doctor.Session{ID: rand.Text()}}
	var candidates []hostclient.Host
	for _, h := range responded {
		if h.Host.Role == hostclient.RoleNode {
			candidates = append(candidates, h.Host)
		} else if !h.Host.Self || c.API != nil {
			request.Registries = append(request.Registries, hostport.Join(h.Host.Address, h.Host.Port))
		}
	}
	if len(candidates) == 0 {
		return skipOn("", "there is no node that can run the probes", slices.Concat(probeChecks, []health.Check{health.CheckUpstreamDNS, health.CheckLoadBalancers})...)
	}
	request.AllPeersServe = len(request.Registries) == peerCount && hasQuorum
	request.Images, results = c.supplyImages()
	balancers, skipped := c.API.loadBalancers(ctx)
	results = append(results, skipped...)

	var nodes []*probedNode
	for i, host := range probeOrder(candidates, options.Nodes) {
		if i < doctor.MaxProbedNodes {
			nodes = append(nodes, &probedNode{host: host, request: request})
		} else {
			results = append(results, skipOn(host.Name, fmt.Sprintf("one run probes %d nodes, which --node can choose", doctor.MaxProbedNodes), probeChecks...)...)
		}
	}
	// A start is not cancelled, so that it cannot arrive after the request that ends its session.
	forEachNode(context.WithoutCancel(ctx), nodes, sessionTimeout, func(sessionCtx context.Context, n *probedNode) {
		if n.err = ctx.Err(); n.err == nil {
			n.endpoint, n.err = hostapi.Call(sessionCtx, c.Target(n.host), doctor.StartRoute, request.Session)
		}
	})
	started := withoutFailed(nodes)
	assignEndpoints(started)
	results = append(results, assignLoadBalancers(started, balancers, responded)...)
	forEachNode(ctx, started, hostTimeout, func(ctx context.Context, n *probedNode) {
		n.response, n.err = hostapi.Call(ctx, c.Target(n.host), doctor.ProbeRoute, n.request)
	})
	forEachNode(context.WithoutCancel(ctx), started, sessionTimeout, func(ctx context.Context, n *probedNode) {
		n.finish, _ = hostapi.Call(ctx, c.Target(n.host), doctor.FinishRoute, request.Session) // Otherwise the session expires.
	})
	for _, n := range nodes {
		results = append(results, n.results()...)
	}
	return append(results, analyzeNetwork(withoutFailed(nodes))...)
}

func forEachNode(ctx context.Context, nodes []*probedNode, timeout time.Duration, call func(context.Context, *probedNode)) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, n := range nodes {
		calls.Go(func() { call(ctx, n) })
	}
	calls.Wait()
}

func withoutFailed(nodes []*probedNode) []*probedNode {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *probedNode) bool { return n.err != nil })
}

func (n *probedNode) results() []health.Result {
	if n.err == nil {
		return acceptResults(n.host, slices.Concat(n.endpoint.Results, n.response.Results))
	}
	checks := probeChecks
	if len(n.request.LoadBalancers) > 0 {
		checks = append(slices.Clone(checks), health.CheckLoadBalancers)
	}
	warning := health.Newf(health.DoctorIncomplete, n.host.Name, "cannot run the active probes: %s", health.Truncate(n.err.Error(), maxTextBytes))
	return append(skipOn(n.host.Name, "the probes did not finish", checks...), health.CheckHosts.Found(warning))
}

// supplyImages returns the images for the pull probe, or the reason why there are none.
func (c Coordinator) supplyImages() ([]doctor.Image, []health.Result) {
	if c.API == nil {
		return nil, skipOn("", apiNotStarted, health.CheckImagePull)
	}
	catalog, err := c.Catalog()
	if err != nil {
		return nil, []health.Result{health.CheckImagePull.Incomplete("cannot read the supply's catalog: " + err.Error())}
	}
	images := chooseImages(catalog.Items)
	if len(images) == 0 {
		return nil, skipOn("", "the supply has no images", health.CheckImagePull)
	}
	return images, nil
}
