package daemon

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peerapi"
	readdressnode "github.com/tripod-cluster/tripod/features/readdress/node"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// reachabilityTimeout is longer than a peer waits for its connection. Two rounds fit into the timeout of GetStatus.
const reachabilityTimeout = 3 * time.Second

// Reachability is the result of the peers' attempts to connect to this node's API.
type Reachability struct {
	Address     string   `json:"address"`         // HOST:PORT, from the Node's status
	Reachable   bool     `json:"reachable"`       // from at least one peer
	Error       string   `json:"error,omitempty"` // of the first failed attempt
	FailedPeers []string `json:"failedPeers,omitempty"`
}

// Problem describes the failure and its fix if no peer could connect. Otherwise, or if r is nil, it returns "".
func (r *Reachability) Problem() string {
	if r == nil || r.Reachable {
		return ""
	}
	return r.result().String()
}

func (r *Reachability) result() health.Result {
	result := health.CheckReachability.Fail
	if r.Reachable {
		if len(r.FailedPeers) == 0 {
			return health.CheckReachability.Pass("a peer can connect to " + r.Address)
		}
		result = health.CheckReachability.Warn
	}
	return result(fmt.Sprintf("controld at %s cannot connect to this node at %s (%s), so kubectl logs, exec and top fail there", strings.Join(r.FailedPeers, ", "), r.Address, r.Error),
		"open that port in the firewall, or set nodeIP in noded.yaml to an address that the peers reach and restart noded")
}

// checkReachability returns nil if no peer answers.
func (h *healthChecker) checkReachability(ctx context.Context) *Reachability {
	current := h.node.Peers.Current()
	others := slices.DeleteFunc(slices.Clone(h.node.Peers.Serving()), func(peer string) bool {
		address, err := netip.ParseAddrPort(peer)
		return peer == current || err == nil && readdressnode.IsLocalAddress(address.Addr()) // A peer on this host says nothing about the network.
	})
	return collectReachability(current, others, func(peer string) *Reachability { return h.askReachability(ctx, peer) })
}

// collectReachability asks the other peers only if the current one cannot connect, so that a peer that is down does not
// delay every status.
func collectReachability(current string, others []string, ask func(peer string) *Reachability) *Reachability {
	combined := ask(current)
	if combined != nil && combined.Reachable {
		return combined
	}
	if combined != nil {
		combined.FailedPeers = []string{current}
	}
	answers := make([]*Reachability, len(others))
	var wg sync.WaitGroup
	for i, peer := range others {
		wg.Go(func() { answers[i] = ask(peer) })
	}
	wg.Wait()
	for i, answer := range answers {
		if combined == nil {
			combined = answer
		}
		switch {
		case answer == nil:
		case answer.Reachable:
			combined.Reachable = true
		default:
			combined.FailedPeers = append(combined.FailedPeers, others[i])
		}
	}
	return combined
}

// askReachability asks one peer to connect to this node. It returns nil if there is no valid answer.
func (h *healthChecker) askReachability(ctx context.Context, peer string) *Reachability {
	ctx, cancel := context.WithTimeout(ctx, reachabilityTimeout)
	defer cancel()
	client, closeConnections, err := h.certs.PeerTransport(peer)
	if err != nil {
		return nil
	}
	defer closeConnections()
	target := hostapi.Endpoint{Client: &http.Client{Transport: client}, URL: "https://" + peers.ServerName}
	r, err := hostapi.Call(ctx, target, peerapi.ReachabilityRoute, hostapi.None{})
	if err != nil || r.Address == "" {
		return nil
	}
	return &Reachability{Address: r.Address, Reachable: r.Reachable, Error: r.Error}
}
