// Package node chooses the node IPs and follows their changes. In `controld readdress`, the leader sends the new
// addresses to the node, which updates its list of peers and noded.yaml, and restarts if its own address has changed.
package node

import (
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"sync"

	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// Handler serves addressmap.NodeRoute. The caller must admit only peers.
type Handler struct {
	ConfigFile string
	Peers      *peers.Set
	// Address is the primary node IP of this process.
	Address netip.Addr
	// NeedsRestart reports whether a new process would use other addresses, given the peers and the edited file.
	NeedsRestart func(peers []string) (bool, error)
	// Restart is signalled after the response has been sent. It needs a buffer of one.
	Restart chan struct{}

	mu sync.Mutex
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	update, err := addressmap.NodeRoute.Decode(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var servers []string
	for _, server := range update.Peers {
		if server.IsValid() && server.Port() != 0 {
			servers = append(servers, server.String())
		}
	}
	if len(servers) == 0 {
		http.Error(w, "the address update names no peer", http.StatusBadRequest)
		return
	}
	restart, err := h.apply(servers, update.Mappings)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	// The leader repeats the request if the response is lost.
	_ = json.NewEncoder(w).Encode(addressmap.NodeReply{Address: h.Address.String(), Restarting: restart})
	if restart {
		_ = http.NewResponseController(w).Flush()
		select {
		case h.Restart <- struct{}{}:
		default:
		}
	}
}

func (h *Handler) apply(servers []string, mappings []addressmap.Mapping) (restart bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	err = h.Peers.ReplaceSeeds(servers, func(seed string) bool {
		host, _, _ := net.SplitHostPort(seed) // The set has validated it.
		return len(addressmap.Candidates(mappings, host)) > 1
	})
	if err != nil {
		return false, err
	}
	own, err := addressmap.HostAddresses()
	if err != nil {
		return false, err
	}
	if _, err := addressmap.EditFile(h.ConfigFile, configEdits(mappings, own)); err != nil {
		return false, err
	}
	if restart, err = h.NeedsRestart(servers); err != nil || !restart {
		return false, err
	}
	// The next process derives its address from the route to these peers.
	return true, h.Peers.Update(servers)
}

// configEdits returns the changes to noded.yaml for a host that has the given addresses.
func configEdits(mappings []addressmap.Mapping, own []netip.Addr) addressmap.Edits {
	resolve := func(value string) string { return addressmap.Resolve(mappings, value, own) }
	return addressmap.Edits{
		"nodeIP":                  func(list string) string { return addressmap.EachInList(list, resolve) },
		"address":                 resolve,
		"proxy.nodePortAddresses": resolve,
	}
}
