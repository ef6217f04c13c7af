package noded

import (
	"net/http"
	"path/filepath"

	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/noded/internal/artifacts"
	"github.com/tripod-cluster/tripod/supply/relay"
	"github.com/tripod-cluster/tripod/upkeep"
)

// Upkeep locates the files that noded exchanges with its package upgrade agent.
var Upkeep = upkeep.Place{Daemon: "noded"}

// ResetSupply removes the peers from containerd's registry mirror configuration.
func ResetSupply() error { return artifacts.RegistryMirrors("").Set(nil) }

// blobRelay returns the handler that serves the supply's image blobs to other nodes.
func (d *daemon) blobRelay() http.Handler {
	return relay.Server{Peer: &http.Client{Transport: d.client}, URL: "https://" + peers.ServerName, Content: func() string {
		for _, dir := range d.agent.ImageDirs() { // a snapshotter directory, directly under containerd's root
			return filepath.Join(filepath.Dir(dir), "io.containerd.content.v1.content")
		}
		return ""
	}}
}
