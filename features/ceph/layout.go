package ceph

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// Layout says where the monitors and OSDs are. Hosts have their short names.
type Layout struct {
	Monitors, Quorum []string
	OSDs             []OSD
}

// OSD describes an OSD as it last ran.
type OSD struct {
	ID         int
	UUID, Host string
	// Device is the path of its disk. It is empty if that is not known.
	Device string
	// Memory is what its node reserves for it, in bytes.
	Memory  int64
	Up      bool
	Address netip.AddrPort
}

// Layout needs only the monitors. It leaves the OSDs' hosts and devices to the caller, who has the record of the disks.
func (c Client) Layout(ctx context.Context) (l Layout, _ error) {
	quorum, err := query[struct {
		Names  []string `json:"quorum_names"`
		MonMap struct{ Mons []struct{ Name string } }
	}](ctx, c, "ceph", "quorum_status")
	if err != nil {
		return l, fmt.Errorf("list Ceph's monitors: %w", err)
	}
	l.Quorum = quorum.Names
	for _, monitor := range quorum.MonMap.Mons {
		l.Monitors = append(l.Monitors, monitor.Name)
	}
	entries, err := c.osds(ctx)
	if err != nil {
		return l, err
	}
	settings, err := query[[]setting](ctx, c, "ceph", "config", "dump")
	if err != nil {
		return l, fmt.Errorf("read Ceph's settings: %w", err)
	}
	for _, entry := range entries {
		l.OSDs = append(l.OSDs, OSD{ID: entry.OSD, UUID: entry.UUID, Up: entry.Up != 0, Address: entry.Public.version2(), Memory: reservedMemory(settings, entry.OSD)})
	}
	return l, nil
}

// reservedMemory is the inverse of memoryTarget, to the nearest MiB.
func reservedMemory(settings []setting, id int) int64 {
	i := slices.IndexFunc(settings, func(s setting) bool { return s.Section == "osd."+strconv.Itoa(id) && s.Name == "osd_memory_target" })
	if i < 0 {
		return cephapi.DefaultDiskMemory
	}
	target, err := strconv.ParseInt(settings[i].Value, 10, 64)
	if err != nil {
		return cephapi.DefaultDiskMemory
	}
	if target <= minMemoryTarget {
		return cephapi.MinDiskMemory
	}
	return (target*6/5 + 1<<19) >> 20 << 20
}

// RemoveHost removes a host from the CRUSH map. Ceph refuses that while the host has an OSD.
func (c Client) RemoveHost(ctx context.Context, host string) error {
	if err := except(syscall.ENOENT, c.ceph(ctx, "osd", "crush", "remove", host)); err != nil {
		return fmt.Errorf("remove %s from the CRUSH map: %w", host, err)
	}
	return nil
}
