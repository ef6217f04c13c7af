package peer

import (
	"context"
	"net"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

// FallbackListeners returns a configuration with which a peer can start although its host lacks the peer's address, and
// whether that differs from cfg. The Raft port, which admits only peers, then listens on all addresses so that a move can
// reach it. A port for clients whose address is missing is never opened more widely.
func FallbackListeners(cfg peer.Config, address string) (peer.Config, bool) {
	own, err := addressmap.HostAddresses()
	if err != nil {
		return cfg, false
	}
	return fallbackListeners(cfg, address, own)
}

func fallbackListeners(cfg peer.Config, address string, own []netip.Addr) (_ peer.Config, changed bool) {
	if has(own, address) {
		return cfg, false
	}
	if net.ParseIP(cfg.PeerAddress()).IsGlobalUnicast() {
		cfg.PeerListenAddress, changed = "0.0.0.0", true
	}
	if !cfg.EtcdDisabled() && !has(own, cfg.EtcdAddress()) {
		cfg.EtcdListenAddress, changed = "none", true
	}
	if !has(own, cfg.ListenAddress) {
		cfg.ListenAddress, changed = "127.0.0.1", true
	}
	return cfg, changed
}

// checksBeforeFallback keeps an interface that is being set up again from restarting controld.
const checksBeforeFallback = 15

// AwaitListenerChange returns true when controld must restart to begin or stop using the FallbackListeners of cfg. It
// returns false when ctx ends, or at once if cfg binds no port to a particular address.
func AwaitListenerChange(ctx context.Context, cfg peer.Config, address string, usingFallback bool) bool {
	if _, bound := fallbackListeners(cfg, address, nil); !bound {
		return false
	}
	for checks := 0; ctx.Err() == nil; pause(ctx, nil, checkInterval, true) {
		if _, needed := FallbackListeners(cfg, address); needed == usingFallback {
			checks = 0
		} else if checks++; usingFallback || checks >= checksBeforeFallback {
			return true
		}
	}
	return false
}
