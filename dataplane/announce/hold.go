package announce

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
)

const (
	// Lifetime is how long the address outlives a holder that stopped renewing.
	Lifetime      = 3 * time.Second
	renewInterval = time.Second
	// Announcements are repeated, because a switch or a neighbour may drop one.
	announceCount    = 5
	announceInterval = 200 * time.Millisecond
	// A slow periodic announcement reaches neighbours that missed the initial ones.
	reannounceInterval = 30 * time.Second

	announceFailedMessage = "cannot announce the virtual IP; neighbours may keep sending to its previous holder until their caches expire"
)

// Holder holds a virtual IP. It is not safe for concurrent use.
type Holder struct {
	addr netip.Addr
	log  *slog.Logger
}

// New returns a Holder for addr. It does not change the host.
func New(addr netip.Addr, log *slog.Logger) *Holder {
	return &Holder{addr: addr.Unmap(), log: log.With("vip", addr.String())}
}

// Hold adds the address, announces it, and keeps it until ctx is cancelled. It releases the address before it returns.
// An error means that the address is not held. Hold also fails if the interface has had no carrier for Lifetime.
func (h *Holder) Hold(ctx context.Context) error {
	link, err := Interface(h.addr)
	if err != nil {
		return err
	}
	if err := h.renew(link); err != nil {
		return err
	}
	// If this process is paused, the address expires and another peer takes it over. That is not an address conflict.
	renewed := time.Now()
	expired := func() bool { return time.Since(renewed) > Lifetime }
	conn, received, err := watchAddr(link, h.addr)
	announces := err == nil
	announceTimer, probeTimer := time.NewTimer(0), time.NewTimer(Lifetime+renewInterval) // A previous holder has lost the address by then.
	if err != nil {
		h.log.Warn(announceFailedMessage, "error", err)
		announceTimer.Stop()
		probeTimer.Stop()
	} else {
		defer conn.Close()
	}
	defer func() { _ = h.release(link) }() // Runs before the slow Close above, and logs its own errors.
	h.log.Info("virtual IP acquired", "interface", link.Attrs().Name)
	sent, probed, reportedMACs := 0, false, map[string]bool{}
	linked := time.Now() // when the interface last had a link
	for renew := time.Tick(renewInterval); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-renew:
			if expired() {
				h.log.Warn("the virtual IP expired while this process was paused; acquiring it again if this peer is still the leader")
				select { // Allow time to learn of a new leader.
				case <-ctx.Done():
					return nil
				case <-time.After(renewInterval):
				}
				if sent, probed = 0, false; announces {
					announceTimer.Reset(0)
					probeTimer.Reset(Lifetime + renewInterval)
				}
			}
			if err := h.renew(link); err != nil {
				return err
			}
			renewed = time.Now()
			if HasLink(link) {
				linked = time.Now()
			} else if time.Since(linked) >= Lifetime {
				return fmt.Errorf("virtual IP %s: interface %s has no link: check its cable and its switch port", h.addr, link.Attrs().Name)
			}
		case <-announceTimer.C:
			if expired() {
				continue
			}
			if err := conn.Announce(h.addr); err != nil {
				h.log.Warn(announceFailedMessage, "error", err)
			}
			next := announceInterval
			if sent++; sent >= announceCount {
				next = reannounceInterval
			}
			announceTimer.Reset(next)
		case <-probeTimer.C:
			if expired() {
				continue
			}
			if err := conn.Probe(h.addr); err != nil {
				h.log.Warn("cannot probe for a conflict on the virtual IP", "error", err)
			}
			probed = true
			probeTimer.Reset(reannounceInterval)
		case w := <-received:
			if other := w.From.String(); probed && !expired() && !w.Asks && !reportedMACs[other] && !w.FromThisHost() {
				reportedMACs[other] = true
				h.log.Error("another machine also has the virtual IP and receives some of its traffic: find that machine by its MAC address and remove the IP from it", "ethernet", other, "interface", link.Attrs().Name)
			}
		}
	}
}

// AwaitLink returns when the interface for the address has a link, or with ctx's error. It also returns at once if there
// is no such interface, which Hold reports.
func (h *Holder) AwaitLink(ctx context.Context) error {
	for logged := false; ; logged = true {
		link, err := Interface(h.addr)
		if err != nil || Running(link) {
			return nil //nolint:nilerr // Hold reports it
		}
		if !logged {
			h.log.Error("the virtual IP is unreachable until its interface has a link", "interface", link.Attrs().Name)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(renewInterval):
		}
	}
}

// Release removes the address if this host has it, as after a crash of an
// earlier holder.
func (h *Holder) Release() error {
	link, err := Interface(h.addr)
	if err != nil {
		return err
	}
	return h.release(link)
}

func (h *Holder) renew(link netlink.Link) error {
	if err := Put(link, h.addr, Lifetime); err != nil {
		return fmt.Errorf("virtual IP: %w (the service needs CAP_NET_ADMIN: `controld init --vip` grants it in a drop-in)", err)
	}
	return nil
}

func (h *Holder) release(link netlink.Link) error {
	put, own, resetErr := Has(link, h.addr)
	if put && !own {
		resetErr = resetConnections(h.addr)
	}
	had, err := Remove(link, h.addr)
	if err != nil {
		h.log.Error("cannot release the virtual IP; the kernel removes it when its lifetime expires", "error", err, "lifetime", Lifetime)
		return err
	}
	if !own { // Also reset clients that reconnected immediately, or were connected when the address expired.
		resetErr = errors.Join(resetErr, resetConnectionsIfAddrRemoved(h.addr))
	}
	if resetErr != nil {
		h.log.Warn("cannot reset connections to the released virtual IP; clients wait until they time out", "error", resetErr)
	}
	if had {
		h.log.Info("virtual IP released", "interface", link.Attrs().Name)
	}
	return nil
}
