package reachability

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// resultsRoute returns a peer's results to another peer.
var resultsRoute = hostapi.Define[hostapi.None, results](hostapi.Spec{Path: "/tripod/v1/node-probes", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})

// results is what one peer has found out.
type results struct {
	// Reachable names the nodes that answered the last probe. It omits a node on the peer's own host, because a local
	// connection passes neither the network nor the usual firewall rules.
	Reachable []string `json:"reachable"`
	// Unreachable has the address and the error, by node name.
	Unreachable map[string]string `json:"unreachable"`
}

func (m *Monitor) results(ctx context.Context) results {
	m.recheck(ctx)
	found, local := results{Unreachable: map[string]string{}}, m.localIPs()
	m.mu.Lock()
	defer m.mu.Unlock()
	for t, h := range m.targets {
		switch {
		case h.unreachable():
			found.Unreachable[t.node] = fmt.Sprintf("%s: %v", t.address, h.lastError)
		case h.failures == 0 && !h.lastProbe.IsZero() && !local[hostport.Host(t.address)]:
			found.Reachable = append(found.Reachable, t.node)
		}
	}
	return found
}

// Unreachable returns the address and error of each node that some peer has found unreachable and that no peer on another
// host reaches, by node name. It ignores those of peerURLs that do not answer.
func (m *Monitor) Unreachable(ctx context.Context, client *http.Client, peerURLs []string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	others := make([]results, len(peerURLs))
	var wg sync.WaitGroup
	for i, url := range peerURLs {
		wg.Go(func() {
			others[i], _ = hostapi.Call(ctx, hostapi.Endpoint{Client: client, URL: url}, resultsRoute, hostapi.None{})
		})
	}
	all := m.results(ctx)
	wg.Wait()
	for _, other := range others {
		maps.Copy(all.Unreachable, other.Unreachable)
		all.Reachable = append(all.Reachable, other.Reachable...)
	}
	for _, name := range all.Reachable {
		delete(all.Unreachable, name)
	}
	return all.Unreachable
}

// Routes returns the routes for peers and nodes. peerURLs returns the API URLs of the other peers.
func (m *Monitor) Routes(client *http.Client, peerURLs func() []string) []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(resultsRoute, func(ctx context.Context, _ hostapi.None) (results, error) { return m.results(ctx), nil }),
		hostapi.Handle(peerapi.ReachabilityRoute, func(ctx context.Context, _ hostapi.None) (peerapi.Reachability, error) {
			return m.probeForNode(ctx, hostapi.CallingNode(ctx), client, peerURLs())
		}),
	}
}

// probeForNode connects to a node at its own request. For a node on this host, the
// results of the peers at peerURLs count too.
func (m *Monitor) probeForNode(ctx context.Context, name string, client *http.Client, peerURLs []string) (peerapi.Reachability, error) {
	nodes := m.nodes()
	i := slices.IndexFunc(nodes, func(node *corev1.Node) bool { return node.Name == name })
	if i < 0 || kubeletAddress(nodes[i]) == "" {
		return peerapi.Reachability{}, fmt.Errorf("node %s has not reported its address yet", name)
	}
	result := peerapi.Reachability{Address: kubeletAddress(nodes[i])}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := m.connect(ctx, result.Address); err != nil {
		result.Error = err.Error()
	} else if m.localIPs()[hostport.Host(result.Address)] {
		result.Error = strings.TrimPrefix(m.Unreachable(ctx, client, peerURLs)[name], result.Address+": ")
	}
	result.Reachable = result.Error == ""
	return result, nil
}
