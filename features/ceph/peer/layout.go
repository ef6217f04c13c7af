package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	layoutKey    = keyPrefix + "layout"
	layoutFormat = 1
)

// storedLayout has what Ceph itself does not remember of the commands that have set it up. It is apart from the connection,
// because 0.2.0 would drop these fields there.
type storedLayout struct {
	Format int    `json:"format"`
	FSID   string `json:"fsid"`
	// SettingUp is set from the first change of the monitors until `controld storage enable` has succeeded.
	SettingUp bool `json:"settingUp,omitempty"`
	// Listed means that Disks has been compared with Ceph's list.
	Listed bool                `json:"listed,omitempty"`
	Disks  []cephapi.AddedDisk `json:"disks,omitempty"`

	version records.Version
}

// storedLayout returns an empty layout if the record is that of another Ceph cluster.
func (m *Manager) storedLayout(fsid string) (l storedLayout, err error) {
	l.version, err = m.secrets.Get(layoutKey, &l)
	switch {
	case err != nil && l.version.Revision == 0:
		return l, err
	case l.Format > layoutFormat:
		return l, errors.New("a later release has stored the list of Ceph's disks: upgrade this peer")
	case err != nil || l.FSID != fsid: // See errUnreadable. The list is made again.
		return storedLayout{FSID: fsid, version: l.version}, nil
	}
	return l, nil
}

// editLayout stores the result of edit, which is called again if the record changes meanwhile.
func (m *Manager) editLayout(ctx context.Context, fsid string, edit func(*storedLayout) error) error {
	return records.Retry(func() error {
		l, err := m.storedLayout(fsid)
		if err != nil {
			return err
		}
		if err := edit(&l); err != nil {
			return err
		}
		l.Format = layoutFormat
		_, err = m.secrets.Write(ctx, map[string]any{layoutKey: l}, l.version)
		return err
	})
}

func (m *Manager) recordSetup(ctx context.Context, fsid string, unfinished bool) error {
	return m.editLayout(ctx, fsid, func(l *storedLayout) error {
		l.SettingUp = unfinished
		return nil
	})
}

func (m *Manager) recordDisk(ctx context.Context, fsid string, added cephapi.AddedDisk) error {
	return m.editLayout(ctx, fsid, func(l *storedLayout) error {
		l.Disks = append(slices.DeleteFunc(l.Disks, func(d cephapi.AddedDisk) bool { return d.ID == added.ID }), added)
		return nil
	})
}

// refreshDisks asks Ceph for its disks, unless the record has exactly those of daemons.
func (m *Manager) refreshDisks(ctx context.Context, c connection, daemons ceph.Daemons) error {
	l, err := m.storedLayout(c.FSID)
	if err != nil || !c.SetUpByTripod {
		return err
	}
	isUnknown := func(d cephapi.AddedDisk) bool { return !slices.Contains(daemons.OSD[cephapi.HostOf(d.Node)], d.ID) }
	count := len(slices.Concat(slices.Collect(maps.Values(daemons.OSD))...))
	if l.Listed && count == len(l.Disks) && !slices.ContainsFunc(l.Disks, isUnknown) {
		return nil
	}
	return m.listDisks(ctx, c)
}

func (m *Manager) listDisks(ctx context.Context, c connection) error {
	return m.editLayout(ctx, c.FSID, func(l *storedLayout) error {
		found, err := c.client().DiskDevices(ctx)
		if err != nil {
			return err
		}
		l.Listed, l.Disks = true, mergeDisks(l.Disks, found)
		return nil
	})
}

// mergeDisks returns the disks that Ceph has, each with its recorded request if there is one. Ceph uses an ID again.
func mergeDisks(recorded []cephapi.AddedDisk, found []cephapi.Disk) (disks []cephapi.AddedDisk) {
	for _, f := range found {
		i := slices.IndexFunc(recorded, func(d cephapi.AddedDisk) bool {
			return d.ID == f.ID && (f.Host == "" || cephapi.HostOf(f.Host) == cephapi.HostOf(d.Node))
		})
		if i >= 0 {
			disks = append(disks, recorded[i])
		} else if f.Host != "" {
			disks = append(disks, cephapi.AddedDisk{ID: f.ID, AddDiskRequest: cephapi.AddDiskRequest{Node: cephapi.HostOf(f.Host), Device: f.Device}})
		}
	}
	return disks
}

// layout calls Ceph only if no leader has listed its disks yet, as right after an upgrade from 0.2.0.
func (m *Manager) layout(ctx context.Context) (l cephapi.Layout, _ error) {
	// A change that ends between the reads then still appears in one of them.
	changes, _, err := m.Changes.list()
	if err != nil {
		return l, err
	}
	for _, change := range slices.DeleteFunc(changes, Change.isFinished) {
		if r := change.Request; r.Enable != nil {
			l.Enabling = slices.Sorted(slices.Values(r.Enable.Nodes))
		} else if r.AddDisk != nil {
			l.Adding = append(l.Adding, *r.AddDisk)
		}
	}
	c, err := m.connection()
	if errors.Is(err, errNotConnected) {
		return l, nil
	}
	if err != nil {
		return l, err
	}
	l.FSID = c.FSID
	if !c.SetUpByTripod {
		l.Connection = &cephapi.ConnectRequest{Monitors: c.client().Monitors, User: c.User, Key: c.Key, BlockPool: c.BlockPool, FileSystem: c.FileSystem}
		return l, nil
	}
	stored, err := m.listedLayout(ctx, c)
	if err != nil {
		return l, err
	}
	nodeOf, err := m.nodeNames()
	if err != nil {
		return l, err
	}
	l.Unfinished = c.awaitsFirstQuorum() || stored.SettingUp
	for host := range c.Monitors {
		l.Monitors = append(l.Monitors, nodeOf(host))
	}
	for _, d := range stored.Disks {
		d.Node = nodeOf(d.Node)
		l.Disks = append(l.Disks, d)
	}
	slices.Sort(l.Monitors)
	slices.SortFunc(l.Disks, func(a, b cephapi.AddedDisk) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Device, b.Device), cmp.Compare(a.ID, b.ID))
	})
	return l, nil
}

func (m *Manager) listedLayout(ctx context.Context, c connection) (storedLayout, error) {
	stored, err := m.storedLayout(c.FSID)
	if err != nil || stored.Listed || stored.SettingUp || c.awaitsFirstQuorum() {
		return stored, err
	}
	c.callTimeout = statusTimeout
	if err := m.listDisks(ctx, c); err != nil {
		return stored, fmt.Errorf("%w: see `controld storage`", err)
	}
	if err := m.Records.ReadIndex(ctx); err != nil {
		return stored, err
	}
	return m.storedLayout(c.FSID)
}

// nodeNames returns a function that turns Ceph's name of a host into that of its node, and keeps any other name.
func (m *Manager) nodeNames() (func(string) string, error) {
	nodes, synced := m.SyncedNodes()
	if !synced {
		return nil, errors.New("this peer does not know the nodes yet: try again")
	}
	names := map[string]string{}
	for _, node := range nodes {
		host := cephapi.HostOf(node.Name)
		names[host] = min(cmp.Or(names[host], node.Name), node.Name)
	}
	return func(host string) string { return cmp.Or(names[host], host) }, nil
}
