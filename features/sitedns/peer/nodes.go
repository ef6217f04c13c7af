package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// checkSample nodes probe a new server, and statusSample nodes are asked for each status.
	checkSample, statusSample = 5, 32
	stateTimeout              = 2 * time.Second
	applyTimeout              = 10 * time.Second
	applyPollInterval         = 500 * time.Millisecond
)

// These reasons follow the name of a node.
var (
	errKubelet    = errors.New("ignores the DNS settings, because it does not run noded")
	errUnanswered = errors.New("did not report its DNS settings")
	errPending    = errors.New("has not received the current DNS settings: run `noded status` on the node")
	errDisabled   = errors.New("ignores the DNS settings, because its noded.yaml sets clusterDNS")
	errNotReady   = errors.New("is not ready, and receives the DNS settings when it returns")
)

// nodeClient asks the nodes about DNS settings.
type nodeClient struct {
	list   func() ([]*corev1.Node, bool)
	target func(*corev1.Node) hostapi.Target

	mu       sync.Mutex
	outdated map[string]error // the last result of sampleOutdated
}

func (c *nodeClient) all() []hostclient.Host {
	nodes, _ := c.list()
	return hostclient.Nodes(nodes)
}

// sample returns at most n random ready nodes.
func sample(hosts []hostclient.Host, n int) []hostclient.Host {
	hosts = slices.DeleteFunc(hosts, func(h hostclient.Host) bool { return !kubenode.IsReady(h.Node) })
	rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	return hosts[:min(n, len(hosts))]
}

// check has some nodes try the proposed settings. A silent server is only a warning, because it may be set up later.
func (c *nodeClient) check(ctx context.Context, proposed sitedns.Settings) (warnings []string, _ error) {
	checked := false
	for _, r := range hostclient.FanOut(ctx, sample(c.all(), checkSample), hostclient.Limits{}, func(ctx context.Context, h hostclient.Host) (sitedns.CheckResult, error) {
		return hostapi.Call(ctx, c.target(h.Node), sitedns.NodeCheckRoute, proposed)
	}) {
		if r.Value.Refusal != "" {
			return nil, fmt.Errorf("node %s cannot use this setting: %s", r.Host.Name, r.Value.Refusal)
		}
		checked = checked || r.Err == nil
		for _, server := range r.Value.Unreachable {
			warnings = append(warnings, fmt.Sprintf("node %s gets no response from %s: check the address, the server and its firewall", r.Host.Name, server))
		}
	}
	if !checked {
		warnings = append(warnings, "no node could check the setting: run `controld doctor` when the nodes are ready and upgraded")
	}
	slices.Sort(warnings)
	return warnings, nil
}

// notApplied returns the reason for each of the hosts that is not known to use the settings.
func (c *nodeClient) notApplied(ctx context.Context, hosts []hostclient.Host, settings sitedns.Settings) map[string]error {
	reasons, digest := map[string]error{}, settings.Digest()
	for _, r := range hostclient.FanOut(ctx, hosts, hostclient.Limits{Timeout: stateTimeout}, func(ctx context.Context, h hostclient.Host) (sitedns.NodeState, error) {
		if !kubenode.IsReady(h.Node) {
			return sitedns.NodeState{}, errNotReady
		}
		return hostapi.Call(ctx, c.target(h.Node), sitedns.NodeStateRoute, hostapi.None{})
	}) {
		switch {
		case errors.Is(r.Err, errNotReady):
			reasons[r.Host.Name] = errNotReady
		case errors.Is(r.Err, hostapi.ErrUnsupported):
			reasons[r.Host.Name] = errKubelet
		case r.Err != nil:
			reasons[r.Host.Name] = fmt.Errorf("%w: %w", errUnanswered, r.Err)
		case r.Value.Disabled:
			reasons[r.Host.Name] = errDisabled
		case r.Value.Digest != digest:
			reasons[r.Host.Name] = errPending
		}
	}
	return reasons
}

// await is like notApplied for all nodes, but gives the node feed time to deliver the latest settings.
func (c *nodeClient) await(ctx context.Context, latest func() sitedns.Settings) map[string]error {
	reasons, pending := map[string]error{}, c.all()
	for deadline := time.Now().Add(applyTimeout); len(pending) > 0 && time.Now().Before(deadline); {
		if !delay.Sleep(ctx, applyPollInterval) {
			return reasons
		}
		maps.DeleteFunc(reasons, func(_ string, reason error) bool { return errors.Is(reason, errPending) })
		maps.Copy(reasons, c.notApplied(ctx, pending, latest()))
		pending = slices.DeleteFunc(pending, func(h hostclient.Host) bool { return !errors.Is(reasons[h.Name], errPending) })
	}
	return reasons
}

// sampleOutdated returns nodes that need the operator's attention. To bound its cost, it asks a sample of the nodes
// that it returned last time, and a sample of the others.
func (c *nodeClient) sampleOutdated(ctx context.Context, settings sitedns.Settings) map[string]error {
	var known, others []hostclient.Host
	c.mu.Lock()
	previous := c.outdated
	c.mu.Unlock()
	for _, h := range c.all() {
		if previous[h.Name] != nil {
			known = append(known, h)
		} else {
			others = append(others, h)
		}
	}
	reasons := c.notApplied(ctx, slices.Concat(sample(known, statusSample), sample(others, statusSample)), settings)
	maps.DeleteFunc(reasons, func(_ string, reason error) bool {
		return !errors.Is(reason, errKubelet) && !errors.Is(reason, errPending)
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outdated = reasons
	return reasons
}
