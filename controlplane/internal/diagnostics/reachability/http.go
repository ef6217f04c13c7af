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

	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
)

// ResultsPath is the URL path of ServeResults.
const ResultsPath = "/tripod/v1/node-probes"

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
// host reaches, by node name. It ignores those of peerURLs that do not answer, such as peers of an earlier release.
func (m *Monitor) Unreachable(ctx context.Context, client *http.Client, peerURLs []string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	others := make([]results, len(peerURLs))
	var wg sync.WaitGroup
	for i, url := range peerURLs {
		wg.Go(func() { _ = peerhttp.Get(ctx, client, url+ResultsPath, &others[i]) })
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

// ServeResults sends this peer's results to another peer.
func (m *Monitor) ServeResults(w http.ResponseWriter, r *http.Request) {
	peerhttp.Reply(w, m.results(r.Context()), nil)
}

// ServeNodeProbe connects to the node that sent the request, and tells it the result. For a node on this host, the
// results of the peers at peerURLs count too.
func (m *Monitor) ServeNodeProbe(w http.ResponseWriter, r *http.Request, client *http.Client, peerURLs []string) {
	name, err := peerhttp.NodeName(r)
	if err != nil {
		peer.WriteRefusal(w, http.StatusForbidden, err)
		return
	}
	nodes := m.nodes()
	i := slices.IndexFunc(nodes, func(node *corev1.Node) bool { return node.Name == name })
	if i < 0 || kubeletAddress(nodes[i]) == "" {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, fmt.Errorf("node %s has not reported its address yet", name))
		return
	}
	result := struct {
		Address   string `json:"address"`
		Reachable bool   `json:"reachable"`
		Error     string `json:"error,omitempty"`
	}{Address: kubeletAddress(nodes[i])}
	ctx, cancel := context.WithTimeout(r.Context(), probeTimeout)
	defer cancel()
	if err := m.connect(ctx, result.Address); err != nil {
		result.Error = err.Error()
	} else if m.localIPs()[hostport.Host(result.Address)] {
		result.Error = strings.TrimPrefix(m.Unreachable(ctx, client, peerURLs)[name], result.Address+": ")
	}
	result.Reachable = result.Error == ""
	peerhttp.Reply(w, result, nil)
}
