package node

import (
	"net/http"
	"path/filepath"

	"github.com/tripod-cluster/tripod/features/supply/relay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// The blob relay dispatches the paths below this route.
var relayRoute = hostapi.Define[hostapi.None, hostapi.Raw](hostapi.Spec{Method: "GET", Path: relay.Path, Listener: hostapi.KubeletAPI, Caller: hostapi.Authorized})

// BlobRelay returns the feature that serves the supply's image blobs to other nodes.
func BlobRelay(peer http.RoundTripper, imageDirs func() []string) feature.Feature {
	blobs := relay.Server{Peer: &http.Client{Transport: peer}, URL: "https://" + peers.ServerName, Content: func() string {
		for _, dir := range imageDirs() { // a snapshotter directory, directly under containerd's root
			return filepath.Join(filepath.Dir(dir), "io.containerd.content.v1.content")
		}
		return ""
	}}
	return feature.Feature{Routes: []hostapi.Handler{hostapi.HandleRaw(relayRoute, blobs.ServeHTTP)}}
}
