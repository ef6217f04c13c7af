package peer

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// monitorChange removes the monitor of a host, or starts it.
type monitorChange struct {
	host   string
	remove bool
}

// planMonitorChanges orders the changes so that a running monitor is removed only while all others run.
func planMonitorChanges(current, wanted map[string]netip.AddrPort, quorum []string) []monitorChange {
	var removeDown, start, move, removeRunning []monitorChange
	for _, name := range slices.Sorted(maps.Keys(current)) {
		address, isWanted := wanted[name]
		switch removal := (monitorChange{name, true}); {
		case address == current[name]:
		case !slices.Contains(quorum, name):
			removeDown = append(removeDown, removal)
		case isWanted:
			move = append(move, removal, monitorChange{name, false})
		default:
			removeRunning = append(removeRunning, removal)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if !slices.Contains(quorum, name) {
			start = append(start, monitorChange{name, false})
		}
	}
	return slices.Concat(removeDown, start, move, removeRunning)
}

// replaceMonitors changes one monitor at a time, until the hosts have one each and no other host has.
func (m *Manager) replaceMonitors(ctx context.Context, nodes []string, report progress) error {
	hosts, err := m.findHosts(ctx, nodes)
	if err != nil {
		return err
	}
	c, err := m.currentConnection(ctx)
	if err != nil {
		return err
	}
	status, err := c.status(ctx)
	if err != nil {
		return err
	}
	for _, change := range planMonitorChanges(c.Monitors, monitorAddresses(hosts), status.Quorum) {
		if change.remove {
			err = m.removeMonitor(ctx, &c, change.host, report)
		} else {
			i := slices.IndexFunc(hosts, func(h host) bool { return cephapi.HostOf(h.node.Name) == change.host })
			err = m.startMonitor(ctx, &c, hosts[i], report)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func monitorAddresses(hosts []host) map[string]netip.AddrPort {
	addresses := map[string]netip.AddrPort{}
	for _, h := range hosts {
		addresses[cephapi.HostOf(h.node.Name)] = netip.AddrPortFrom(h.address, cephapi.MonitorPort)
	}
	return addresses
}

func (m *Manager) removeMonitor(ctx context.Context, c *connection, name string, report progress) error {
	report("Removing the monitor of " + name + ".")
	if err := c.client().RemoveMonitor(ctx, name); err != nil {
		return err
	}
	delete(c.Monitors, name)
	m.retire(ctx, name, cephapi.RetireRequest{FSID: c.FSID}, report)
	return m.refresh(ctx)
}

// startMonitor also starts the host's manager and metadata server, because the next change may remove the last other ones.
func (m *Manager) startMonitor(ctx context.Context, c *connection, h host, report progress) error {
	name := cephapi.HostOf(h.node.Name)
	report("Starting the monitor of " + name + ".")
	key, err := c.client().KeyOf(ctx, "mon.")
	if err != nil {
		return err
	}
	_, isMember := c.Monitors[name]
	c.Monitors[name] = netip.AddrPortFrom(h.address, cephapi.MonitorPort)
	config := c.configFor(h)
	config.MonitorKey, config.NewMonitor = string(key), !isMember
	if c.User == "admin" {
		config.AdminKey = c.Key
	}
	if _, err := callNode(ctx, m, h.node, cephapi.ConfigureRoute, config); err != nil {
		return err
	}
	quorumErr := awaitQuorum(ctx, *c, name)
	refreshErr := m.refresh(ctx) // A monitor can be a member without being in the quorum.
	if err := errors.Join(quorumErr, refreshErr); err != nil {
		return err
	}
	return m.startDaemons(ctx, *c, h)
}
