package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	keyPrefix        = "/tripod/ceph/"
	connectionKey    = keyPrefix + "connection"
	connectionFormat = 1
)

var (
	errNotConnected = errors.New("the cluster has no Ceph: run `controld storage enable` or `controld storage connect`")
	// errUnreadable occurs if a release without Ceph has rotated the encryption key, which skips the record of a disconnect.
	errUnreadable = errors.New("if no PV is on Ceph, run `controld storage disconnect` to replace the record")
)

// connection is the stored way to reach Ceph.
type connection struct {
	Format     int                       `json:"format"`
	FSID       string                    `json:"fsid"`
	Monitors   map[string]netip.AddrPort `json:"monitors"`
	User       string                    `json:"user"`
	Key        string                    `json:"key"`
	BlockPool  string                    `json:"blockPool,omitempty"`
	FileSystem string                    `json:"fileSystem,omitempty"`
	// Hosts had Ceph's daemons when Ceph last answered. Only they must ask Ceph before they stop.
	Hosts         []string `json:"hosts,omitempty"`
	SetUpByTripod bool     `json:"setUpByTripod,omitempty"`
	// MonitorKey is set only until the monitors of a new cluster have had a quorum.
	MonitorKey string `json:"monitorKey,omitempty"`
	// Disconnected replaces all other fields. A restore keeps the current record, but would bring back a deleted one.
	Disconnected bool `json:"disconnected,omitempty"`

	version     records.Version
	callTimeout time.Duration
}

// awaitsFirstQuorum reports whether `controld storage enable` has stored a new Ceph cluster that does not answer yet. It
// outlasts a failed change, and 0.2.0 stores it in the same way.
func (c connection) awaitsFirstQuorum() bool { return c.MonitorKey != "" }

func (c connection) client() ceph.Client {
	return ceph.Client{Monitors: slices.SortedFunc(maps.Values(c.Monitors), netip.AddrPort.Compare), User: c.User, Key: ceph.Key(c.Key), CallTimeout: c.callTimeout}
}

func (c connection) fileSystem() ceph.FileSystem {
	return ceph.FileSystem{Client: c.client(), Name: c.FileSystem}
}

// pool returns the volumes of one of the driver's pools.
func (c connection) pool(name string) (ceph.Volumes, error) {
	switch {
	case name == cephapi.Replicated && c.BlockPool != "":
		return ceph.BlockPool{Client: c.client(), Name: c.BlockPool}, nil
	case name == cephapi.Shared && c.FileSystem != "":
		return c.fileSystem(), nil
	}
	return nil, fmt.Errorf("the connection to Ceph has no pool %q: see `controld storage`, and the parameter pool of the StorageClass", name)
}

// connection reads the local replica. With errNotConnected or errUnreadable, the result can still be passed to save.
func (m *Manager) connection() (c connection, err error) {
	if m.Identity.Alone { // The Ceph cluster of a test restore belongs to the production cluster.
		return c, errNotConnected
	}
	if c.version, err = m.secrets.Get(connectionKey, &c); err != nil {
		if c.version.Revision != 0 {
			err = fmt.Errorf("%w: %w", err, errUnreadable)
		}
		return connection{version: c.version}, err
	}
	if c.Format > connectionFormat {
		return c, errors.New("a later release has stored the connection to Ceph: upgrade this peer")
	}
	if c.version.Revision == 0 || c.Disconnected {
		return connection{version: c.version}, errNotConnected
	}
	return c, nil
}

// save stores c unless the record has changed since c was read, or one of the guards has.
func (m *Manager) save(ctx context.Context, c *connection, guards ...records.Version) (err error) {
	c.Format = connectionFormat
	c.version.Revision, err = m.secrets.Write(ctx, map[string]any{connectionKey: c}, append(guards, c.version)...)
	return err
}

// refresh stores the current monitors, hosts and disks of Ceph.
func (m *Manager) refresh(ctx context.Context) error {
	return records.Retry(func() error { return m.tryRefresh(ctx) })
}

func (m *Manager) tryRefresh(ctx context.Context) error {
	c, err := m.connection()
	if err != nil || c.awaitsFirstQuorum() {
		return err
	}
	monitors, err := c.client().MonitorMap(ctx)
	if err != nil {
		return err
	}
	daemons, err := c.client().Daemons(ctx)
	if err != nil {
		return err
	}
	if err := m.refreshDisks(ctx, c, daemons); err != nil {
		m.Log.Warn("cannot store the list of Ceph's disks", "err", err) // The next refresh tries again, and the monitors matter more.
	}
	if len(monitors.Addresses) == 0 || maps.Equal(monitors.Addresses, c.Monitors) && slices.Equal(daemons.Hosts(), c.Hosts) {
		return nil
	}
	c.Monitors, c.Hosts = monitors.Addresses, daemons.Hosts()
	return m.save(ctx, &c)
}
