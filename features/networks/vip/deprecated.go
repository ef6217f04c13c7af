package vip

import (
	"log/slog"
	"net/netip"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/dataplane/announce"
)

// Lifetime is how long the address outlives a holder that stopped renewing it.
//
// Deprecated: Use [announce.Lifetime].
const Lifetime = announce.Lifetime

// Holder keeps one address on an interface of this host and announces it.
//
// Deprecated: Use [announce.Holder].
type Holder = announce.Holder

// New makes a holder of addr. It changes nothing on the host.
//
// Deprecated: Use [announce.New].
func New(addr netip.Addr, log *slog.Logger) *Holder { return announce.New(addr, log) }

// Interface finds the link whose network contains addr.
//
// Deprecated: Use [announce.Interface].
func Interface(addr netip.Addr) (netlink.Link, error) { return announce.Interface(addr) }
