package ceph

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
)

// osdEntry is an OSD in the OSD map.
type osdEntry struct {
	OSD, Up int
	UUID    string
	Public  addressList `json:"public_addrs"`
	Cluster addressList `json:"cluster_addrs"`
}

type addressList struct{ AddrVec []struct{ Type, Addr string } }

func (c Client) osds(ctx context.Context) ([]osdEntry, error) {
	dump, err := query[struct{ OSDs []osdEntry }](ctx, c, "ceph", "osd", "dump")
	if err != nil {
		return nil, fmt.Errorf("list the addresses of Ceph's disks: %w", err)
	}
	return dump.OSDs, nil
}

// DiskAddresses returns the addresses that the OSDs had when they last started, including those of the cluster network.
func (c Client) DiskAddresses(ctx context.Context) (addresses []netip.Addr, _ error) {
	osds, err := c.osds(ctx)
	if err != nil {
		return nil, err
	}
	for _, osd := range osds {
		for _, entry := range slices.Concat(osd.Public.AddrVec, osd.Cluster.AddrVec) {
			if address, err := netip.ParseAddrPort(entry.Addr); err == nil { // An OSD that has never started has a placeholder.
				addresses = append(addresses, address.Addr())
			}
		}
	}
	return addresses, nil
}

// StoppedDisks returns the IDs of the OSDs that Ceph has marked as down, and of the others that do not answer this host.
func (c Client) StoppedDisks(ctx context.Context) (down, silent []int, _ error) {
	osds, err := c.osds(ctx)
	if err != nil {
		return nil, nil, err
	}
	var up []int
	var addresses []netip.AddrPort
	for _, osd := range osds {
		if osd.Up == 0 {
			down = append(down, osd.OSD)
			continue
		}
		up, addresses = append(up, osd.OSD), append(addresses, osd.Public.version2())
	}
	for i, result := range Probe(ctx, addresses) {
		if result != Answering {
			silent = append(silent, up[i])
		}
	}
	return down, silent, ctx.Err()
}

// version2 returns the address for protocol version 2, or the zero value.
func (l addressList) version2() netip.AddrPort {
	for _, entry := range l.AddrVec {
		if address, err := netip.ParseAddrPort(entry.Addr); err == nil && entry.Type == "v2" {
			return address
		}
	}
	return netip.AddrPort{}
}
