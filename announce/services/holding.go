package services

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/announce"
)

// holding is an address that is here.
type holding struct {
	link netlink.Link
	// from is the node that had the address before.
	from  string
	told  int
	tell  time.Time
	renew time.Time // when it is due
	until time.Time // when the kernel removes it, if it is not renewed
	// warned is when another machine was complained about, defended when it was contradicted last.
	warned, defended time.Time
	// ends is when it is removed; zero: it stays.
	ends time.Time
	// fault is why the last renewal found the address unreachable.
	fault error
	// asked is when the segment was last asked whether another machine has it too; conflict is the answer.
	asked    time.Time
	conflict conflict
}

func (k *Keeper) each(f func(netip.Addr, *holding)) {
	for _, a := range slices.SortedFunc(maps.Keys(k.held), netip.Addr.Compare) {
		f(a, k.held[a])
	}
}

// problem says why clients may not reach an address although it is here, or returns "".
func (h *holding) problem(a netip.Addr, now time.Time) string {
	if h.fault != nil {
		return h.fault.Error()
	}
	if h.conflict.active(now) {
		return h.conflict.describe(a)
	}
	return ""
}

// linkFor finds the interface on which this node can serve an address.
func linkFor(host *announce.Host, a netip.Addr) (netlink.Link, error) {
	link, err := host.Interface(a)
	if err != nil {
		return nil, fmt.Errorf("%w: give the AddressPool addresses of the segment, or have it announced by BGP", err)
	}
	if !announce.Running(link) {
		// Who hears nobody takes everything, and would answer for all of it when the link is back.
		return nil, fmt.Errorf("interface %s has no link: see to its cable, and the port of its switch", link.Attrs().Name)
	}
	return link, nil
}

// acquire takes an address that this node is chosen for, or returns the probe that must end first. from is the node that
// had the address before.
func (k *Keeper) acquire(readHost func() (*announce.Host, error), c claim, from string, now time.Time) (*probe, error) {
	host, err := readHost()
	if err != nil {
		return nil, err
	}
	link, err := linkFor(host, c.addr)
	if err != nil {
		return nil, err
	}
	if slices.Contains(host.Addresses, c.addr) && hasOwn(link, c.addr) {
		return nil, fmt.Errorf("%s is an address of this machine itself: take it out of the AddressPool", c.addr)
	}
	if owner := k.reports.owners[c.addr]; owner != "" {
		return nil, fmt.Errorf("%s is an address of node %s itself: take it out of the AddressPool", c.addr, owner)
	}
	p := k.probes.needed(c, link, from, now)
	if p == nil {
		return nil, k.take(c.addr, link, c.svc, from, now)
	}
	if p.conflict.active(now) {
		return p, errors.New(p.conflict.describe(c.addr))
	}
	return p, p.err
}

// hasOwn reports whether an address is configured on an interface, where Put would give it a lifetime.
func hasOwn(link netlink.Link, a netip.Addr) bool {
	_, own, err := announce.Has(link, a)
	return own || err != nil
}

// take adds an address to an interface.
func (k *Keeper) take(a netip.Addr, link netlink.Link, svc *corev1.Service, from string, now time.Time) error {
	if err := announce.Put(link, a, Lifetime); err != nil {
		return err
	}
	k.held[a] = &holding{link: link, from: from, tell: now, renew: now.Add(renewal), until: now.Add(Lifetime),
		asked: now.Add(insist - recheckEvery)} // the node that had it has let go by then
	k.probes.trusted[a] = now
	k.keep()
	k.log.Info("load balancer address taken", "address", a.String(), "service", svc.Namespace+"/"+svc.Name, "interface", link.Attrs().Name)
	k.cfg.say(svc, corev1.EventTypeNormal, "Announced", fmt.Sprintf("node %s has %s", k.cfg.NodeName, a))
	return nil
}

// work renews, tells and removes what is due, and returns when there is more to do.
func (k *Keeper) work(now time.Time) time.Time {
	next, host, isolated := k.runProbes(now, now.Add(renewal)), sync.OnceValues(announce.ReadHost), k.cfg.Isolated()
	k.each(func(a netip.Addr, h *holding) {
		if !now.Before(h.until) {
			// This process did not run for so long that others may have it by now, and may know more.
			k.log.Warn("load balancer address lost: it was not renewed in time", "address", a.String())
			delete(k.held, a)
			k.yielded[a] = true
			k.keep()
			k.wake.ring()
			return
		}
		if !h.ends.IsZero() && !now.Before(h.ends) {
			if _, err := announce.Remove(h.link, a); err != nil {
				k.log.Error("load balancer address not removed; the kernel does it when its lifetime ends", "address", a.String(), "err", err)
			} else {
				k.log.Info("load balancer address released", "address", a.String())
			}
			delete(k.held, a)
			k.keep()
			k.wake.ring() // one that was yielded may have to be taken again
			return
		}
		if !now.Before(h.renew) {
			if k.renew(host, a, h) {
				h.until = now.Add(Lifetime)
			}
			h.renew = now.Add(renewal)
		}
		if h.told < tellTimes && h.ends.IsZero() && !now.Before(h.tell) {
			if err := k.speak(h.link, a, (*announce.Wire).Tell); err != nil {
				k.log.Warn("load balancer address not announced; neighbours may go on talking to another node until their caches expire", "address", a.String(), "err", err)
			}
			h.told++
			h.tell = now.Add(tellEvery)
		}
		next = earlier(next, k.lookForRivals(a, h, isolated, now))
		if h.told < tellTimes && h.ends.IsZero() {
			next = earlier(next, h.tell)
		}
		if next = earlier(next, h.renew); !h.ends.IsZero() {
			next = earlier(next, h.ends)
		}
	})
	return next
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// renew renews an address, or puts it back if someone has removed it. It moves the address to another interface if its
// own is gone or has no link. It reports whether the kernel has the address now.
func (k *Keeper) renew(readHost func() (*announce.Host, error), a netip.Addr, h *holding) bool {
	put := announce.Put(h.link, a, Lifetime)
	fault := put
	if put != nil || !announce.HasLink(h.link) {
		var link netlink.Link
		host, err := readHost()
		if err == nil {
			link, err = linkFor(host, a)
		}
		if err == nil {
			err = announce.Put(link, a, Lifetime)
		}
		if fault = err; err == nil {
			if link.Attrs().Index != h.link.Attrs().Index {
				_, _ = announce.Remove(h.link, a) // else its lifetime ends it
			}
			h.link, h.told, put = link, 0, nil
		}
	}
	if put != nil {
		k.log.Error("load balancer address not renewed", "address", a.String(), "err", fault)
	}
	if (fault == nil) != (h.fault == nil) {
		k.wake.ring()
		if fault == nil { // switches and neighbours may have learned otherwise meanwhile
			h.told = 0
		}
	}
	h.fault = fault
	return put == nil
}
