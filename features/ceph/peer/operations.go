package peer

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// refusalsTimeout fits in a step of an upgrade, and in a request of `controld whatif`.
	refusalsTimeout      = 20 * time.Second
	maxConcurrentQueries = 4
)

// checkMayConnect returns an error if an operation conflicts. The returned version of the upgrade plan must guard the write
// of the connection, so it is read before the check for an upgrade.
func (m *Manager) checkMayConnect(ctx context.Context) (records.Version, error) {
	plan, err := m.Changes.UpgradePlan()
	if err != nil {
		return plan, err
	}
	return plan, m.Operations.Check(ctx, operation.StorageChange)
}

// CheckUnused returns an error with the next step unless the cluster is without Ceph, and the version of the connection.
func (m *Manager) CheckUnused() (records.Version, error) {
	switch c, err := m.connection(); {
	case m.Identity.Alone: // A test restore cannot connect, so a key that never exists is guard enough.
		return records.Version{Key: keyPrefix}, nil
	case errors.Is(err, errNotConnected):
		return c.version, nil
	case err != nil:
		return c.version, fmt.Errorf("the connection to Ceph cannot be read: %w", err)
	default:
		return c.version, errors.New("the cluster is connected to Ceph: delete its volumes, and run `controld storage disconnect` first")
	}
}

// RunsDaemons reports whether a node's host has a daemon of the cluster's Ceph. It does not call Ceph, and returns true if
// the connection cannot be read.
func (m *Manager) RunsDaemons(node string) bool {
	c, err := m.connection()
	return err != nil && !errors.Is(err, errNotConnected) || c.runsDaemons(node)
}

func (c connection) runsDaemons(node string) bool {
	return slices.Contains(c.Hosts, cephapi.HostOf(node))
}

// MayStop returns nil if all volumes on Ceph stay available without a node's host, and otherwise the reason.
func (m *Manager) MayStop(ctx context.Context, node string) error {
	return m.Refusals(ctx, []string{node})[node]
}

// Refusals returns the errors of MayStop by node. Each answer assumes that only that host stops. Hosts without daemons
// cause no call to Ceph.
func (m *Manager) Refusals(ctx context.Context, nodes []string) map[string]error {
	c, err := m.connection()
	if errors.Is(err, errNotConnected) {
		return nil
	}
	refusals := map[string]error{}
	if err != nil {
		for _, node := range nodes {
			refusals[node] = fmt.Errorf("it is not known whether Ceph needs %s: %w", node, err)
		}
		return refusals
	}
	ctx, cancel := context.WithTimeout(ctx, refusalsTimeout)
	defer cancel()
	var mu sync.Mutex
	var queries errgroup.Group
	queries.SetLimit(maxConcurrentQueries)
	for _, node := range nodes {
		if !c.runsDaemons(node) {
			continue
		}
		queries.Go(func() error {
			if err := c.mayStop(ctx, node); err != nil {
				mu.Lock()
				defer mu.Unlock()
				refusals[node] = err
			}
			return nil
		})
	}
	_ = queries.Wait() // The errors are in refusals.
	return refusals
}

func (c connection) mayStop(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	err := c.client().MayStop(ctx, cephapi.HostOf(node))
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("it is not known whether Ceph needs %s, because %w", node, operation.ErrNoCephAnswer)
	}
	return markNoAnswer(err)
}

// markNoAnswer adds operation.ErrNoCephAnswer to the error of a query whose program has failed.
func markNoAnswer(err error) error {
	if hosttool.Code(err) > 0 {
		return fmt.Errorf("%w: %w", operation.ErrNoCephAnswer, err)
	}
	return err
}

// CheckAddressChange returns an error if a stored monitor or an OSD has the old address of one of the hosts.
func (m *Manager) CheckAddressChange(ctx context.Context, hosts []readdressapi.AddressChange) error {
	c, err := m.connection()
	if errors.Is(err, errNotConnected) || len(hosts) == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("it is not known which addresses Ceph uses: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	disks, err := c.client().DiskAddresses(ctx)
	return c.checkAddressChange(hosts, disks, err)
}

// checkAddressChange assumes that every host with daemons uses its old address if the OSDs could not be listed.
func (c connection) checkAddressChange(hosts []readdressapi.AddressChange, disks []netip.Addr, disksErr error) error {
	used := map[string]bool{}
	for _, address := range disks {
		used[address.String()] = true
	}
	for _, monitor := range c.Monitors {
		used[monitor.Addr().String()] = true
	}
	for _, h := range hosts {
		if used[h.From] {
			return fmt.Errorf("the address %s of %s is used by Ceph", h.From, h.Name)
		}
		if disksErr != nil && c.runsDaemons(h.Name) {
			return fmt.Errorf("the address %s of %s may be used by Ceph (%w)", h.From, h.Name, disksErr)
		}
	}
	return nil
}

// movedMonitors explains the monitors that are down because their hosts have new addresses. noded follows such a change
// by itself, but Ceph does not. Only in a cluster that Tripod has set up does a monitor have its node's name and address.
func movedMonitors(c connection, quorum []string, nodes []*corev1.Node) (warnings []health.Warning) {
	for _, node := range nodes {
		name := cephapi.HostOf(node.Name)
		monitor, found := c.Monitors[name]
		if found && c.SetUpByTripod && !slices.Contains(quorum, name) && len(node.Status.Addresses) > 0 &&
			!slices.ContainsFunc(node.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Address == monitor.Addr().String() }) {
			warnings = append(warnings, health.Newf(health.CephUnhealthy, node.Name, "node %s no longer has the address %s of its Ceph monitor", node.Name, monitor.Addr()).
				WithNextStep("Give the host its old address, or move Ceph's daemons as docs/storage/ceph-operations.md describes."))
		}
	}
	return warnings
}
