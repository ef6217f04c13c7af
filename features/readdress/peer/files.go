package peer

import (
	"errors"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

// PendingEditsFile, in the state directory, makes systemd run controld-readdress.service before controld starts. The
// daemon itself may not write to /etc/controld.
const PendingEditsFile = "readdress-edits.json"

// pendingEdits is the content of PendingEditsFile. Root acts on it, and writes only addresses that the mappings yield.
type pendingEdits struct {
	Version  int                  `json:"version"`
	Mappings []addressmap.Mapping `json:"mappings"`
	// Servers are the peer's new address and virtual IP.
	Servers []netip.Addr `json:"servers"`
	// Only 0.2.0 writes these. PoolMappings apply to loadBalancerAddresses only while it equals Pool, so that they are
	// applied once.
	Pool         []string             `json:"pool,omitempty"`
	PoolMappings []addressmap.Mapping `json:"poolMappings,omitempty"`
}

func hasPendingEdits(stateDir string) bool {
	_, err := os.Stat(filepath.Join(stateDir, PendingEditsFile))
	return err == nil
}

func requestEdits(stateDir string, identity peer.Identity, mappings []addressmap.Mapping) error {
	path := filepath.Join(stateDir, PendingEditsFile)
	var earlier pendingEdits
	if err := readVersioned(path, &earlier); err != nil {
		return err
	}
	edits := pendingEdits{Version: formatVersion, Mappings: appendOnce(earlier.Mappings, mappings), Pool: earlier.Pool, PoolMappings: earlier.PoolMappings}
	for _, text := range []string{identity.Address, identity.Cluster.VIP} {
		if address, err := netip.ParseAddr(text); err == nil {
			edits.Servers = append(edits.Servers, address)
		}
	}
	return writeJSON(path, edits)
}

// appendOnce appends added to earlier, unless an interrupted attempt has already done that.
func appendOnce(earlier, added []addressmap.Mapping) []addressmap.Mapping {
	if reflect.DeepEqual(earlier[max(0, len(earlier)-len(added)):], added) {
		return earlier
	}
	return slices.Concat(earlier, added)
}

// UpdateFiles makes the edits to controld.yaml and the kubeconfigs that the daemon has requested, if there are any. It
// leaves loadBalancerAddresses alone unless 0.2.0 has asked for that edit, because
// an edit of that line would set the pool.
func UpdateFiles(cfg peer.Config, configFile string, kubeconfigs ...string) error {
	path := filepath.Join(cfg.StateDir, PendingEditsFile)
	var edits pendingEdits
	if err := readVersioned(path, &edits); err != nil || edits.Version == 0 {
		return err
	}
	own, err := addressmap.HostAddresses()
	if err != nil {
		return err
	}
	resolve := func(value string) string {
		return addressmap.Resolve(edits.Mappings, value, slices.Concat(own, edits.Servers))
	}
	translatePool := func(text string) string {
		if slices.Equal(cfg.LoadBalancerAddresses, edits.Pool) {
			for _, m := range edits.PoolMappings {
				text = m.Translate(text)
			}
		}
		return text
	}
	_, err = addressmap.EditFile(configFile, addressmap.Edits{
		"advertiseAddress": resolve, "listenAddress": resolve, "peerListenAddress": resolve, "etcdListenAddress": resolve,
		"loadBalancerAddresses": translatePool,
	})
	for _, file := range kubeconfigs {
		_, editErr := addressmap.EditFile(file, addressmap.Edits{"clusters.cluster.server": edits.serverURL})
		err = errors.Join(err, editErr)
	}
	if err != nil {
		return err
	}
	return os.Remove(path)
}

func (e pendingEdits) serverURL(text string) string {
	server, err := url.Parse(text)
	if err != nil || server.Port() == "" {
		return text
	}
	server.Host = net.JoinHostPort(addressmap.Resolve(e.Mappings, server.Hostname(), e.Servers), server.Port())
	return server.String()
}
