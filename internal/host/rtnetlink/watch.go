package rtnetlink

import (
	"context"
	"errors"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// resubscribeDelay is the pause after a subscription ends.
const resubscribeDelay = 100 * time.Millisecond

// Watcher holds the callbacks of Watch, which calls them from one goroutine. Any of them may be nil.
type Watcher struct {
	Route func(netlink.RouteUpdate)
	Link  func(netlink.LinkUpdate)
	Addr  func(netlink.AddrUpdate)
	// Began is called whenever a subscription starts, and should resync the current state. Every call after the first
	// means that updates were missed: the kernel drops them if they arrive faster than they are read.
	Began func()
	// Failed is called when subscribing fails. Watch then retries.
	Failed func(error)
}

// Watch reports changes in this process's network namespace to w until ctx ends.
func Watch(ctx context.Context, w Watcher) {
	for ctx.Err() == nil {
		if err := w.subscribe(ctx); err != nil && w.Failed != nil {
			w.Failed(err)
		}
		delay.Sleep(ctx, resubscribeDelay)
	}
}

// subscribe delivers updates until a subscription closes or ctx ends.
func (w Watcher) subscribe(ctx context.Context) error {
	done := make(chan struct{})
	var routes chan netlink.RouteUpdate
	var links chan netlink.LinkUpdate
	var addrs chan netlink.AddrUpdate
	var err error
	if w.Route != nil {
		c := make(chan netlink.RouteUpdate, 64)
		if e := netlink.RouteSubscribe(c, done); e != nil {
			err = errors.Join(err, e)
		} else {
			routes = c
		}
	}
	if w.Link != nil {
		c := make(chan netlink.LinkUpdate, 64)
		if e := netlink.LinkSubscribe(c, done); e != nil {
			err = errors.Join(err, e)
		} else {
			links = c
		}
	}
	if w.Addr != nil {
		c := make(chan netlink.AddrUpdate, 64)
		if e := netlink.AddrSubscribe(c, done); e != nil {
			err = errors.Join(err, e)
		} else {
			addrs = c
		}
	}
	defer func() { // a subscription ends once its channel is drained
		close(done)
		drain(routes)
		drain(links)
		drain(addrs)
	}()
	if err != nil {
		return err
	}
	if w.Began != nil {
		w.Began()
	}
	for open := true; open; {
		select {
		case <-ctx.Done():
			return nil
		case u, ok := <-routes:
			if open = ok; ok {
				w.Route(u)
			}
		case u, ok := <-links:
			if open = ok; ok {
				w.Link(u)
			}
		case u, ok := <-addrs:
			if open = ok; ok {
				w.Addr(u)
			}
		}
	}
	return nil
}

func drain[T any](c chan T) {
	if c != nil {
		for range c {
		}
	}
}
