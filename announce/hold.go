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
	Lifetime = 3 * time.Second
	renewal  = time.Second
	// announcements are repeated, as a switch or a neighbour may lose one.
	announceTimes = 5
	announceEvery = 200 * time.Millisecond
	// Neighbours that missed all of the first ones learn it by a slow repeat.
	reannounce = 30 * time.Second

	untold = "virtual address not announced; neighbours may go on talking to its former holder until their caches expire"
)

// Holder holds the virtual address. It is made by New and used by one goroutine.
type Holder struct {
	addr netip.Addr
	log  *slog.Logger
}

// New makes a holder of addr. It touches nothing.
func New(addr netip.Addr, log *slog.Logger) *Holder {
	return &Holder{addr: addr.Unmap(), log: log.With("vip", addr.String())}
}

// Hold adds the address, announces it, and keeps it until ctx ends, when it is
// released before Hold returns. An error means that the address is not held, also
// when the interface has been without a link for Lifetime.
func (h *Holder) Hold(ctx context.Context) error {
	link, err := Interface(h.addr)
	if err != nil {
		return err
	}
	if err := h.renew(link); err != nil {
		return err
	}
	// If this process is paused, the address expires and another peer takes it. That peer is then no intruder.
	renewed := time.Now()
	expired := func() bool { return time.Since(renewed) > Lifetime }
	wire, words, err := about(link, h.addr)
	announces := err == nil
	tell, ask := time.NewTimer(0), time.NewTimer(Lifetime+renewal) // a former holder has let go by then
	if err != nil {
		h.log.Warn(untold, "error", err)
		tell.Stop()
		ask.Stop()
	} else {
		defer wire.Close()
	}
	defer func() { _ = h.release(link) }() // at once, before what is above; it logs its failure
	h.log.Info("virtual address taken", "interface", link.Attrs().Name)
	said, asked, named := 0, false, map[string]bool{}
	linked := time.Now() // when the interface last had a link
	for renew := time.Tick(renewal); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-renew:
			if expired() {
				h.log.Warn("the virtual address expired while this process was paused; it is taken again if this peer still leads")
				select { // the time to learn of a new leader
				case <-ctx.Done():
					return nil
				case <-time.After(renewal):
				}
				if said, asked = 0, false; announces {
					tell.Reset(0)
					ask.Reset(Lifetime + renewal)
				}
			}
			if err := h.renew(link); err != nil {
				return err
			}
			renewed = time.Now()
			if HasLink(link) {
				linked = time.Now()
			} else if time.Since(linked) >= Lifetime {
				return fmt.Errorf("virtual address %s: interface %s has no link: check its cable and its switch port", h.addr, link.Attrs().Name)
			}
		case <-tell.C:
			if expired() {
				continue
			}
			if err := wire.Tell(h.addr); err != nil {
				h.log.Warn(untold, "error", err)
			}
			next := announceEvery
			if said++; said >= announceTimes {
				next = reannounce
			}
			tell.Reset(next)
		case <-ask.C:
			if expired() {
				continue
			}
			if err := wire.Ask(h.addr); err != nil {
				h.log.Warn("cannot look whether another machine has the virtual address", "error", err)
			}
			asked = true
			ask.Reset(reannounce)
		case w := <-words:
			if other := w.From.String(); asked && !expired() && !w.Asks && !named[other] {
				named[other] = true
				h.log.Error("another machine has the virtual address as well, and gets a part of its clients: find it by its Ethernet address and take the address from it", "ethernet", other, "interface", link.Attrs().Name)
			}
		}
	}
}

// AwaitLink returns when the interface for the address has a link, or with ctx's error. It also returns at once if there
// is no such interface, which Hold reports.
func (h *Holder) AwaitLink(ctx context.Context) error {
	for said := false; ; said = true {
		link, err := Interface(h.addr)
		if err != nil || Running(link) {
			return nil //nolint:nilerr // Hold reports it
		}
		if !said {
			h.log.Error("the virtual address is unreachable until its interface has a link", "interface", link.Attrs().Name)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(renewal):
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
		return fmt.Errorf("virtual address: %w (the service needs CAP_NET_ADMIN: `controld init --vip` grants it in a drop-in)", err)
	}
	return nil
}

func (h *Holder) release(link netlink.Link) error {
	put, own, failed := Has(link, h.addr)
	if put && !own {
		failed = reset(h.addr)
	}
	had, err := Remove(link, h.addr)
	if err != nil {
		h.log.Error("virtual address not released; the kernel drops it when its lifetime ends", "error", err, "lifetime", Lifetime)
		return err
	}
	if !own { // those who came again at once, or were there when its lifetime ended
		failed = errors.Join(failed, resetIfGone(h.addr))
	}
	if failed != nil {
		h.log.Warn("clients of the virtual address are not told that it leaves, and wait until they notice", "error", failed)
	}
	if had {
		h.log.Info("virtual address released", "interface", link.Attrs().Name)
	}
	return nil
}
