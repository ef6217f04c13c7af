package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// copies is the number of hosts that hold each piece of data.
	copies           = 3
	diskPollInterval = 3 * time.Second
	diskStartTimeout = 10 * time.Minute
	// backfillFullPercent is the usage at which Ceph stops moving data to a disk.
	backfillFullPercent = 90
)

// ownCluster returns the connection and the disks of a Ceph cluster that `controld storage enable` has set up.
func (m *Manager) ownCluster(ctx context.Context) (connection, []cephapi.Disk, error) {
	c, err := m.connection()
	switch {
	case err != nil:
		return c, nil, err
	case !c.SetUpByTripod:
		return c, nil, errors.New("this Ceph cluster was not set up by `controld storage enable`: manage its disks with its own tools")
	case c.awaitsFirstQuorum():
		return c, nil, errors.New("the setup of Ceph is not complete: run `controld storage enable` again")
	}
	if err := m.Operations.Check(ctx, operation.StorageChange); err != nil {
		return c, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*connectTimeout) // A new manager takes some time to start.
	defer cancel()
	all, silent, err := c.disks(ctx)
	if err != nil {
		return c, nil, err
	}
	for i := range all {
		all[i].Up = all[i].Up && !slices.Contains(silent, all[i].ID)
	}
	return c, all, nil
}

func (m *Manager) addDisk(ctx context.Context, request cephapi.AddDiskRequest, report progress) error {
	if request.Device == "" {
		return errors.New("name the disk's path: see `lsblk --paths` on the host")
	}
	if request.Memory < cephapi.MinDiskMemory {
		return fmt.Errorf("%s of memory are too little for a disk: use --memory 1Gi or more", disks.Bytes(request.Memory))
	}
	if request.Memory < cephapi.AdvisedDiskMemory {
		report(fmt.Sprintf("With less than %s of memory, the disk can be very slow.", disks.Bytes(cephapi.AdvisedDiskMemory)))
	}
	preflight := func(ctx context.Context) (Change, error) { return m.checkAddDisk(ctx, request) }
	return m.beginAndFollow(ctx, ChangeRequest{AddDisk: &request}, preflight, report)
}

func (m *Manager) checkAddDisk(ctx context.Context, request cephapi.AddDiskRequest) (Change, error) {
	c, _, err := m.ownCluster(ctx)
	if err != nil {
		return Change{}, err
	}
	monitors, err := c.client().MonitorMap(ctx)
	if err != nil {
		return Change{}, err
	}
	h, err := m.inspect(ctx, request.Node, request.Device)
	if err != nil {
		return Change{}, err
	}
	problems := h.problems(c.FSID, monitors.MinRelease, request.Memory)
	if h.DiskError != "" {
		problems = append(problems, fmt.Errorf("node %s: %s", request.Node, h.DiskError))
	}
	return Change{FSID: c.FSID, Disk: changedDisk{UUID: string(uuid.NewUUID())}}, preflightError(problems)
}

func (m *Manager) prepareHost(ctx context.Context, request cephapi.AddDiskRequest, report progress) error {
	report(fmt.Sprintf("Preparing %s on %s.", request.Device, request.Node))
	c, err := m.currentConnection(ctx)
	if err != nil {
		return err
	}
	h, err := m.findHost(ctx, request.Node)
	if err != nil {
		return err
	}
	if _, err := callNode(ctx, m, h.node, cephapi.InstallRoute, cephapi.InstallRequest{Daemons: true}); err != nil {
		return err
	}
	_, err = callNode(ctx, m, h.node, cephapi.ConfigureRoute, c.configFor(h))
	return err
}

// createDisk returns the ID of the new OSD.
func (m *Manager) createDisk(ctx context.Context, request cephapi.AddDiskRequest, osdUUID string) (int, error) {
	c, err := m.stepConnection()
	if err != nil {
		return 0, err
	}
	h, err := m.findHost(ctx, request.Node)
	if err != nil {
		return 0, err
	}
	key, err := c.client().KeyOf(ctx, "client.bootstrap-osd")
	if err != nil {
		return 0, err
	}
	config := cephapi.OSDConfig{Device: request.Device, Memory: request.Memory, BootstrapKey: string(key), UUID: osdUUID}
	id, err := callNode(ctx, m, h.node, cephapi.CreateOSDRoute, config)
	if err != nil {
		return 0, fmt.Errorf("%w: see whether `controld storage disk list` has the disk", err)
	}
	return id, nil
}

func (m *Manager) startDisk(ctx context.Context, request cephapi.AddDiskRequest, id int, report progress) error {
	c, err := m.stepConnection()
	if err != nil {
		return err
	}
	if err := m.recordDisk(ctx, c.FSID, cephapi.AddedDisk{ID: id, AddDiskRequest: request}); err != nil {
		return err
	}
	if err := c.client().SetDiskMemory(ctx, id, request.Memory); err != nil {
		return err
	}
	report(fmt.Sprintf("Starting the disk %d.", id))
	if err := c.awaitDisk(ctx, id, request.Node, diskStartTimeout); err != nil {
		return err
	}
	return m.refresh(ctx)
}

// awaitDisk waits until a new disk runs and reports its size, which the removal of the disk that it replaces needs.
func (c connection) awaitDisk(ctx context.Context, id int, node string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	isReady := func(d cephapi.Disk) bool { return d.ID == id && d.Up && (d.Bytes > 0 || !d.In) }
	failure := fmt.Errorf("it is not known whether the disk %d has started, because Ceph has not listed its disks: see `controld storage`", id)
	for {
		all, err := c.client().Disks(ctx)
		switch {
		case err != nil: // A later call may succeed.
		case slices.ContainsFunc(all, isReady):
			return nil
		default:
			failure = fmt.Errorf("the disk %d has not started: open TCP ports 6800 to 7568, and see `journalctl -u ceph-osd@%[1]d` on %s", id, node)
		}
		if !delay.Sleep(ctx, time.Second) {
			return failure
		}
	}
}

// checkRemoval returns why the other disks cannot take the data of one.
func checkRemoval(removed cephapi.Disk, all []cephapi.Disk) error {
	if removed.Host == "" { // It has never started.
		return nil
	}
	usable, used, totalUsed := map[string]int64{}, map[string]int64{}, int64(0)
	for _, d := range all {
		used[d.Host] += d.UsedBytes
		totalUsed += d.UsedBytes
		if d.ID != removed.ID && d.Up && d.In {
			usable[d.Host] += d.Bytes / 100 * backfillFullPercent
		}
	}
	if len(usable) < copies {
		return fmt.Errorf("without the disk %d, only %d hosts would have a working disk, but Ceph keeps %d copies: add the new disk first", removed.ID, len(usable), copies)
	}
	if len(usable) > copies {
		return nil
	}
	// Each of three hosts holds one copy of everything.
	for _, name := range slices.Sorted(maps.Keys(usable)) {
		needed := totalUsed / copies
		if name == removed.Host {
			needed = max(needed, used[name])
		}
		if usable[name] < needed {
			return fmt.Errorf("without the disk %d, the disks of %s would lack the space for %s of data: add a disk there first", removed.ID, name, disks.Bytes(needed))
		}
	}
	return nil
}

func (m *Manager) removeDisk(ctx context.Context, request cephapi.RemoveDiskRequest, report progress) error {
	preflight := func(ctx context.Context) (Change, error) { return m.checkRemoveDisk(ctx, request.ID) }
	return m.beginAndFollow(ctx, ChangeRequest{RemoveDisk: &request}, preflight, report)
}

func (m *Manager) checkRemoveDisk(ctx context.Context, id int) (Change, error) {
	c, all, err := m.ownCluster(ctx)
	if err != nil {
		return Change{}, err
	}
	i := slices.IndexFunc(all, func(d cephapi.Disk) bool { return d.ID == id })
	if i < 0 {
		return Change{}, fmt.Errorf("there is no disk %d: see `controld storage disk list`", id)
	}
	if err := checkRemoval(all[i], all); err != nil {
		return Change{}, err
	}
	weight, err := c.client().DiskWeight(ctx, id)
	if err != nil {
		return Change{}, err
	}
	return Change{FSID: c.FSID, Disk: changedDisk{ID: id, Host: all[i].Host, Weight: weight}}, nil
}

func (m *Manager) emptyDisk(ctx context.Context, id int) error {
	c, err := m.stepConnection()
	if err != nil {
		return err
	}
	return c.client().EmptyDisk(ctx, id)
}

// inspectRemovedDisk asks Ceph how far it has got with moving a disk's data.
func (m *Manager) inspectRemovedDisk(ctx context.Context, id int) stepResult {
	c, err := m.connection()
	if err != nil {
		return stepResult{err: err}
	}
	c.callTimeout = 2 * connectTimeout
	weight, err := c.client().DiskWeight(ctx, id)
	if err != nil {
		return stepResult{err: err}
	}
	if weight > 0 {
		return stepResult{diskHasWeight: true}
	}
	needed, err := c.client().IsDiskNeeded(ctx, id)
	if err != nil || !needed {
		return stepResult{err: err}
	}
	all, err := c.client().Disks(ctx)
	if err != nil { // The list only shows the progress.
		return stepResult{diskIsNeeded: true}
	}
	return stepResult{diskIsNeeded: true, disks: all}
}

// purgeDisk checks the weight first, because Ceph may have given the ID to a new disk before the step is repeated.
func (m *Manager) purgeDisk(ctx context.Context, disk changedDisk, report progress) stepResult {
	c, err := m.stepConnection()
	if err != nil {
		return stepResult{err: err}
	}
	weight, err := c.client().DiskWeight(ctx, disk.ID)
	if err != nil {
		return stepResult{err: err}
	}
	if weight > 0 {
		return stepResult{diskHasWeight: true}
	}
	if disk.Host != "" {
		m.retire(ctx, disk.Host, cephapi.RetireRequest{FSID: c.FSID, OSD: &disk.ID}, report)
	}
	if err := c.client().PurgeDisk(ctx, cephapi.Disk{ID: disk.ID, Host: disk.Host}); err != nil {
		return stepResult{err: err}
	}
	return stepResult{err: m.refresh(ctx)}
}
