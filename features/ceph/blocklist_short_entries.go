package ceph

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"
)

const (
	// shortEntryInterval is how often RenewBlocks should look whether a short entry can be replaced.
	shortEntryInterval = 30 * time.Second
	// settledQuorumAge is much longer than the clients of a failed monitor take to find another.
	settledQuorumAge = 2 * time.Minute
	// hostBlockDuration lets the next leader add the client's entry if a replacement is interrupted.
	hostBlockDuration = 5 * time.Minute
)

// replaceShortEntries gives revoked clients a lasting entry on the blocklist in place of a short one, if their hosts are silent.
//
// A client that reaches Ceph learns of its eviction, and discards its cache. A silent one could return between the removal of
// its entry and the addition, so an entry for its whole host covers that time. That entry would also end the host's other
// clients and daemons, so it is added only if none is connected.
func (c Client) replaceShortEntries(ctx context.Context, clients []clientRecord) error {
	connected, known, err := c.connectedHosts(ctx)
	if err != nil || !known {
		return err
	}
	byHost := map[netip.Addr][]clientRecord{}
	for _, r := range clients {
		if host := hostOf(r.address); !connected[host] {
			byHost[host] = append(byHost[host], r)
		}
	}
	for host, clients := range byHost {
		if err := c.replaceEntriesOn(ctx, host, clients); err != nil {
			return fmt.Errorf("lengthen the entries of the node %s on Ceph's blocklist: %w", clients[0].Node, err)
		}
	}
	return nil
}

// replaceEntriesOn leaves the host's entry after an error, because a client may then have none.
func (c Client) replaceEntriesOn(ctx context.Context, host netip.Addr, clients []clientRecord) error {
	wholeHost := clientRecord{Attachment{Node: clients[0].Node}, netip.AddrPortFrom(host, 0).String() + "/0"}
	ends, err := c.blocklist(ctx)
	if err != nil {
		return err
	}
	if _, listed := ends[wholeHost.address]; listed { // It may be an administrator's, or end at any moment.
		return nil
	}
	if err := c.blockFor(ctx, wholeHost, hostBlockDuration); err != nil {
		return err
	}
	for _, r := range clients {
		if err := c.ceph(ctx, "osd", "blocklist", "rm", r.address); err != nil {
			return err
		}
		if err := c.blockFor(ctx, r, blocklistDuration); err != nil {
			return err
		}
	}
	return c.ceph(ctx, "osd", "blocklist", "rm", wholeHost.address)
}

// connectedHosts returns the addresses from which any client or daemon has a session at a monitor. By default, a session ends
// after five minutes of silence. They are not known shortly after an election.
func (c Client) connectedHosts(ctx context.Context) (hosts map[netip.Addr]bool, known bool, _ error) {
	quorum, err := query[struct {
		Names   []string `json:"quorum_names"`
		Seconds float64  `json:"quorum_age"`
	}](ctx, c, "ceph", "quorum_status")
	if err != nil {
		return nil, false, fmt.Errorf("list Ceph's monitors: %w", err)
	}
	if quorum.Seconds < settledQuorumAge.Seconds() {
		return nil, false, nil
	}
	hosts = map[netip.Addr]bool{}
	for _, name := range quorum.Names {
		sessions, err := query[[]struct {
			Addrs  addressList
			Socket struct{ Addr string } `json:"socket_addr"`
		}](ctx, c, "ceph", "tell", "mon."+name, "sessions")
		if err != nil {
			return nil, false, fmt.Errorf("list the sessions of Ceph's monitor %s: %w", name, err)
		}
		for _, s := range sessions {
			hosts[hostOf(s.Socket.Addr)] = true
			for _, a := range s.Addrs.AddrVec {
				hosts[hostOf(a.Addr)] = true
			}
		}
	}
	return hosts, true, nil
}

// hostOf returns the IP address in IP:PORT or IP:PORT/NONCE, or the zero value.
func hostOf(address string) netip.Addr {
	address, _, _ = strings.Cut(address, "/")
	parsed, _ := netip.ParseAddrPort(address)
	return parsed.Addr().Unmap()
}
