package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
)

// The methods in this file serve the replacement of a lost host. Those that make a change run it as `controld storage`
// does, and return when it has ended.

// IsConnected reports whether the cluster may have a connection to Ceph.
func (m *Manager) IsConnected() bool {
	_, err := m.connection()
	return !errors.Is(err, errNotConnected)
}

// Layout returns the daemons of a Ceph cluster that Tripod has set up. It is empty for any other.
func (m *Manager) Layout(ctx context.Context) (ceph.Layout, error) {
	c, err := m.connection()
	if errors.Is(err, errNotConnected) || err == nil && !c.SetUpByTripod {
		return ceph.Layout{}, nil
	}
	if err != nil {
		return ceph.Layout{}, err
	}
	c.callTimeout = connectTimeout
	layout, err := c.client().Layout(ctx)
	if err != nil {
		return layout, err
	}
	stored, err := m.storedLayout(c.FSID)
	if err != nil {
		return layout, err
	}
	found, err := c.client().DiskDevices(ctx)
	if err != nil {
		return layout, err
	}
	describeOSDs(layout.OSDs, mergeDisks(stored.Disks, found))
	return layout, nil
}

// describeOSDs gives the OSDs the host, the path and the memory that the site file has for them.
func describeOSDs(osds []ceph.OSD, disks []cephapi.AddedDisk) {
	for _, disk := range disks {
		i := slices.IndexFunc(osds, func(osd ceph.OSD) bool { return osd.ID == disk.ID })
		if i < 0 {
			continue
		}
		osds[i].Host, osds[i].Memory = cephapi.HostOf(disk.Node), cmp.Or(disk.Memory, osds[i].Memory)
		if !strings.HasPrefix(disk.Device, "/var/lib/ceph/osd/") { // That is only the OSD's link to an unknown device.
			osds[i].Device = disk.Device
		}
	}
}

// MoveMonitor gives the monitor, manager and metadata server of a lost node to another, which may have the same name.
func (m *Manager) MoveMonitor(ctx context.Context, from, to string) error {
	layout, err := m.Layout(ctx)
	if err != nil {
		return err
	}
	nodes := []string{to}
	for _, node := range m.API.CachedNodes() {
		if host := cephapi.HostOf(node.Name); node.Name != to && host != cephapi.HostOf(from) && slices.Contains(layout.Monitors, host) {
			nodes = append(nodes, node.Name)
		}
	}
	if len(nodes) != monitorCount {
		return fmt.Errorf("the nodes %v would have the monitors, but Ceph needs %d: see `controld storage`", nodes, monitorCount)
	}
	return m.enable(ctx, cephapi.EnableRequest{Nodes: nodes}, func(string) {})
}

// AddOSD creates the OSD with a UUID on an empty disk.
func (m *Manager) AddOSD(ctx context.Context, request cephapi.AddDiskRequest, osdUUID string) error {
	preflight := func(ctx context.Context) (Change, error) {
		c, err := m.checkAddDisk(ctx, request)
		c.Disk.UUID = osdUUID
		return c, err
	}
	return m.beginAndFollow(ctx, ChangeRequest{AddDisk: &request}, preflight, func(string) {})
}

// RemoveOSD removes an OSD once Ceph no longer needs it. The caller has just seen that the ID is that of the lost OSD.
func (m *Manager) RemoveOSD(ctx context.Context, id int) error {
	return m.removeDisk(ctx, cephapi.RemoveDiskRequest{ID: id}, func(string) {})
}

// RemoveHost removes a node that has no OSDs from the CRUSH map.
func (m *Manager) RemoveHost(ctx context.Context, node string) error {
	c, err := m.stepConnection()
	if err != nil {
		return err
	}
	return c.client().RemoveHost(ctx, cephapi.HostOf(node))
}
