package node

import (
	"context"
	"net/http"

	"github.com/tripod-cluster/tripod/features/supply/relay"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// RestoredDigests returns the function that asks a peer whether a restore has set the content of a tag. The node feed
// cannot tell that, because the restored pods may reach the node before the feed's settings.
func (m *Manager) RestoredDigests(peer http.RoundTripper) images.RestoredDigestFunc {
	client := &http.Client{Transport: peer}
	return func(ctx context.Context, tag string) (string, error) {
		if m.supply.isKnownToLackImages() {
			return "", nil
		}
		return relay.RestoredDigest(ctx, client, "https://"+peers.ServerName, tag)
	}
}

func (s *supplyState) isKnownToLackImages() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.imageStateKnown && !s.hasImages
}
