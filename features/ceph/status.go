package ceph

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// Status is a part of the output of `ceph status`.
type Status struct {
	Health struct {
		Status string
		// Checks has the failing health checks by their codes, such as OSD_DOWN.
		Checks map[string]HealthCheck
	}
	Quorum []string `json:"quorum_names"`
	// Usage counts every copy.
	Usage struct {
		Used  int64 `json:"bytes_used"`
		Total int64 `json:"bytes_total"`
	} `json:"pgmap"`
}

// HealthCheck is a problem that Ceph reports.
type HealthCheck struct {
	Severity string
	Summary  struct{ Message string }
	Muted    bool
}

// Status returns the cluster's health and usage.
func (c Client) Status(ctx context.Context) (Status, error) {
	return query[Status](ctx, c, "ceph", "status")
}

// MonitorMap identifies a cluster and its monitors.
type MonitorMap struct {
	FSID string
	// MinRelease is the oldest major version of Ceph that can join.
	MinRelease int
	// Addresses has each monitor's address for protocol version 2, by its name.
	Addresses map[string]netip.AddrPort
}

// MonitorMap returns the current monitors.
func (c Client) MonitorMap(ctx context.Context) (MonitorMap, error) {
	dump, err := query[struct {
		FSID       string
		MinRelease int `json:"min_mon_release"`
		Mons       []struct {
			Name   string
			Public struct {
				AddrVec []struct {
					Type string
					Addr netip.AddrPort
				}
			} `json:"public_addrs"`
		}
	}](ctx, c, "ceph", "mon", "dump")
	if err != nil {
		return MonitorMap{}, fmt.Errorf("list Ceph's monitors: %w", err)
	}
	m := MonitorMap{FSID: dump.FSID, MinRelease: dump.MinRelease, Addresses: map[string]netip.AddrPort{}}
	for _, monitor := range dump.Mons {
		for _, address := range monitor.Public.AddrVec {
			if address.Type == "v2" {
				m.Addresses[monitor.Name] = address.Addr
			}
		}
	}
	return m, nil
}

// Disks returns all OSDs, sorted by ID. It needs a running manager.
func (c Client) Disks(ctx context.Context) (disks []cephapi.Disk, _ error) {
	usage, err := query[struct {
		Nodes, Stray []struct {
			ID, PGs  int
			Status   string
			Reweight float64
			KB       int64
			KBUsed   int64 `json:"kb_used"`
		}
	}](ctx, c, "ceph", "osd", "df")
	if err != nil {
		return nil, fmt.Errorf("list Ceph's disks: %w", err)
	}
	metadata, err := query[[]struct {
		ID                int
		Hostname, Devices string
	}](ctx, c, "ceph", "osd", "metadata")
	if err != nil {
		return nil, fmt.Errorf("list Ceph's disks: %w", err)
	}
	for _, osd := range slices.Concat(usage.Nodes, usage.Stray) {
		disk := cephapi.Disk{ID: osd.ID, Up: osd.Status == "up", In: osd.Reweight > 0, Bytes: osd.KB << 10, UsedBytes: osd.KBUsed << 10, PlacementGroups: osd.PGs}
		for _, m := range metadata {
			if m.ID == osd.ID {
				disk.Host, disk.Device = m.Hostname, m.Devices
			}
		}
		disks = append(disks, disk)
	}
	slices.SortFunc(disks, func(a, b cephapi.Disk) int { return cmp.Compare(a.ID, b.ID) })
	return disks, nil
}

// DiskDevices returns the ID, the host and the device's path of each OSD. One that has never started has only an ID. Unlike
// Disks, it needs no manager.
func (c Client) DiskDevices(ctx context.Context) (disks []cephapi.Disk, _ error) {
	metadata, err := query[[]struct {
		ID                int
		Hostname, Devices string
		// Path is set only for an OSD on a file.
		Path string `json:"bluestore_bdev_path"`
	}](ctx, c, "ceph", "osd", "metadata")
	if err != nil {
		return nil, fmt.Errorf("list Ceph's disks: %w", err)
	}
	for _, m := range metadata {
		device := m.Path
		if name, _, _ := strings.Cut(m.Devices, ","); device == "" && name != "" {
			device = "/dev/" + name
		}
		disks = append(disks, cephapi.Disk{ID: m.ID, Host: m.Hostname, Device: cmp.Or(device, fmt.Sprintf("/var/lib/ceph/osd/ceph-%d/block", m.ID))})
	}
	return disks, nil
}
