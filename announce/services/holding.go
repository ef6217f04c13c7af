package services

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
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
}

func (k *Keeper) each(f func(netip.Addr, *holding)) {
	for _, a := range slices.SortedFunc(maps.Keys(k.held), netip.Addr.Compare) {
		f(a, k.held[a])
	}
}

// take gets an address to this node. from is the one that had it before.
func (k *Keeper) take(a netip.Addr, svc *corev1.Service, from string, now time.Time) error {
	link, err := announce.Interface(a)
	if errors.Is(err, announce.ErrNoNetwork) {
		return fmt.Errorf("%w: give the AddressPool addresses of the segment, or have it announced by BGP", err)
	}
	if err != nil {
		return err
	}
	if link.Attrs().RawFlags&unix.IFF_RUNNING == 0 {
		// Who hears nobody takes everything, and would answer for all of it when the link is back.
		return fmt.Errorf("interface %s has no link: see to its cable, and the port of its switch", link.Attrs().Name)
	}
	if _, own, err := announce.Has(link, a); err != nil {
		return err
	} else if own {
		return fmt.Errorf("%s is an address of this machine itself: take it out of the AddressPool", a)
	}
	if err := announce.Put(link, a, Lifetime); err != nil {
		return err
	}
	k.held[a] = &holding{link: link, from: from, tell: now, renew: now.Add(renewal), until: now.Add(Lifetime)}
	k.keep()
	k.log.Info("load balancer address taken", "address", a.String(), "service", svc.Namespace+"/"+svc.Name, "interface", link.Attrs().Name)
	k.cfg.say(svc, corev1.EventTypeNormal, "Announced", fmt.Sprintf("node %s has %s", k.cfg.NodeName, a))
	return nil
}

// work renews, tells and removes what is due, and returns when there is more to do.
func (k *Keeper) work(now time.Time) time.Time {
	next := now.Add(renewal)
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
			return
		}
		if !now.Before(h.renew) {
			if k.renew(a, h) {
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

// renew puts the address back too, if somebody has removed it, on another interface where the first is gone.
func (k *Keeper) renew(a netip.Addr, h *holding) bool {
	if announce.Put(h.link, a, Lifetime) == nil {
		return true
	}
	link, err := announce.Interface(a)
	if err == nil {
		err = announce.Put(link, a, Lifetime)
	}
	if err != nil {
		k.log.Error("load balancer address not renewed", "address", a.String(), "err", err)
		return false
	}
	h.link, h.told = link, 0
	return true
}
