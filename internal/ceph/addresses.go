package ceph

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
)

// DiskAddresses returns the addresses that the OSDs had when they last started, including those of the cluster network.
func (c Client) DiskAddresses(ctx context.Context) (addresses []netip.Addr, _ error) {
	type addressList struct{ AddrVec []struct{ Addr string } }
	dump, err := query[struct {
		OSDs []struct {
			Public  addressList `json:"public_addrs"`
			Cluster addressList `json:"cluster_addrs"`
		}
	}](ctx, c, "ceph", "osd", "dump")
	if err != nil {
		return nil, fmt.Errorf("list the addresses of Ceph's disks: %w", err)
	}
	for _, osd := range dump.OSDs {
		for _, entry := range slices.Concat(osd.Public.AddrVec, osd.Cluster.AddrVec) {
			if address, err := netip.ParseAddrPort(entry.Addr); err == nil { // An OSD that has never started has a placeholder.
				addresses = append(addresses, address.Addr())
			}
		}
	}
	return addresses, nil
}
