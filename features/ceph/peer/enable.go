package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	monitorCount   = 3
	installTimeout = 30 * time.Minute
	quorumTimeout  = 5 * time.Minute
)

// enable makes three nodes the hosts of the monitors, managers and metadata servers.
func (m *Manager) enable(ctx context.Context, request cephapi.EnableRequest, report progress) error {
	c, hosts, err := m.planEnable(ctx, request.Nodes)
	if err != nil || hostapi.IsDryRun(ctx) {
		return err
	}
	report("Installing Ceph on " + strings.Join(request.Nodes, ", ") + ".")
	var installs errgroup.Group
	for _, h := range hosts {
		installs.Go(func() error {
			_, err := callNode(ctx, m, h.node, cephapi.InstallRoute, cephapi.InstallRequest{Daemons: true})
			return err
		})
	}
	if err := installs.Wait(); err != nil {
		return err
	}
	m.installClients(ctx, report)
	if err := ceph.FindPrograms(); err != nil {
		return fmt.Errorf("%w, and run this command again", err)
	}
	if err := m.checkPeerTools(ctx, report); err != nil {
		return err
	}
	if c.MonitorKey != "" {
		err = m.createMonitors(ctx, &c, hosts, report)
	} else {
		err = m.replaceMonitors(ctx, &c, hosts, report)
	}
	if err != nil {
		return err
	}
	report("Starting the managers and the metadata servers.")
	for _, h := range hosts {
		if err := m.startDaemons(ctx, c, h); err != nil {
			return err
		}
	}
	if err := c.client().CreatePools(ctx, c.BlockPool, c.FileSystem); err != nil {
		return err
	}
	if err := applySettings(ctx, c); err != nil {
		return err
	}
	return errors.Join(m.ensureClasses(ctx, c), m.refresh(ctx), m.updateMonitorLists(ctx, c, hosts, report))
}

// planEnable runs the preflight check. For a new Ceph cluster, it returns a connection that is not stored yet.
func (m *Manager) planEnable(ctx context.Context, nodes []string) (c connection, hosts []host, err error) {
	if len(nodes) != monitorCount || len(slices.Compact(slices.Sorted(slices.Values(nodes)))) != monitorCount {
		return c, nil, fmt.Errorf("name %d different nodes: see `kubectl get nodes`", monitorCount)
	}
	if _, err := m.checkMayConnect(ctx); err != nil {
		return c, nil, err
	}
	if c, err = m.connection(); err != nil && !errors.Is(err, errNotConnected) {
		return c, nil, err
	}
	isNew, minRelease := err != nil, oldestRelease
	if !isNew && !c.SetUpByTripod {
		return c, nil, errors.New("the cluster is connected to a Ceph cluster that Tripod has not set up: manage that with its own tools, or run `controld storage disconnect`")
	}
	for _, name := range nodes {
		h, err := m.inspect(ctx, name, "")
		if err != nil {
			return c, nil, err
		}
		hosts = append(hosts, h)
	}
	switch monitors := monitorAddresses(hosts); {
	case isNew:
		c = connection{
			FSID: string(uuid.NewUUID()), Monitors: monitors, Hosts: slices.Sorted(maps.Keys(monitors)), User: "admin", Key: string(ceph.NewKey()),
			MonitorKey: string(ceph.NewKey()), BlockPool: cephapi.Replicated, FileSystem: cephapi.Shared, SetUpByTripod: true, version: c.version,
		}
	case c.MonitorKey != "" && !maps.Equal(monitors, c.Monitors):
		return c, nil, fmt.Errorf("the setup of Ceph has begun on %s: run the command for those nodes", strings.Join(c.Hosts, ", "))
	case c.MonitorKey == "":
		if err := ceph.FindPrograms(); err != nil {
			return c, nil, fmt.Errorf("%w, or run this command on another peer", err)
		}
		attempt, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		current, err := c.client().MonitorMap(attempt)
		if err != nil {
			return c, nil, fmt.Errorf("%w: monitors can be replaced only while two of them run", err)
		}
		c.Monitors, minRelease = current.Addresses, max(minRelease, current.MinRelease)
	}
	return c, hosts, preflightError(monitorProblems(hosts, c.FSID, minRelease))
}

// installClients installs Ceph's client on all nodes. A node that fails gets no pods with these volumes, so it is only reported.
func (m *Manager) installClients(ctx context.Context, report progress) {
	nodes, synced := m.SyncedNodes()
	if !synced {
		report.warnf("this peer does not know the nodes yet, so none has got Ceph's client. Run this command again.")
		return
	}
	report("Installing Ceph's client on all nodes.")
	for _, r := range hostclient.FanOut(ctx, hostclient.Nodes(nodes), hostclient.Limits{Concurrency: 16, Timeout: installTimeout}, func(ctx context.Context, h hostclient.Host) (hostapi.None, error) {
		if !kubenode.IsReady(h.Node) {
			return hostapi.None{}, fmt.Errorf("node %s is not ready", h.Name)
		}
		return callNode(ctx, m, h.Node, cephapi.InstallRoute, cephapi.InstallRequest{})
	}) {
		if r.Err != nil {
			report.warnf("%v. It cannot use these volumes until it has the packages ceph-common and ceph-fuse.", r.Err)
		}
	}
}

func (c connection) configFor(h host) cephapi.HostConfig {
	return cephapi.HostConfig{FSID: c.FSID, Address: h.address, Monitors: c.Monitors}
}

// createMonitors stores the keys first, so that a repeated command gives every host the same ones.
func (m *Manager) createMonitors(ctx context.Context, c *connection, hosts []host, report progress) error {
	plan, err := m.checkMayConnect(ctx) // A rollback may have begun during the installation.
	if err != nil {
		return err
	}
	if err := m.save(ctx, c, plan); err != nil {
		return err
	}
	report("Starting the monitors.")
	for _, h := range hosts {
		config := c.configFor(h)
		config.MonitorKey, config.AdminKey = c.MonitorKey, c.Key
		if _, err := callNode(ctx, m, h.node, cephapi.ConfigureRoute, config); err != nil {
			return err
		}
	}
	cluster, err := m.clusterID(ctx)
	if err == nil {
		err = awaitQuorum(ctx, *c, slices.Collect(maps.Keys(c.Monitors))...)
	}
	if err == nil {
		err = c.client().SetOwner(ctx, ceph.OwnerRecord{Cluster: cluster, SetUpByTripod: true})
	}
	if err != nil {
		return err
	}
	c.MonitorKey = ""
	return m.save(ctx, c)
}

func awaitQuorum(ctx context.Context, c connection, monitors ...string) error {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	for {
		status, _ := c.status(ctx)
		missing := slices.DeleteFunc(slices.Clone(monitors), func(name string) bool { return slices.Contains(status.Quorum, name) })
		if len(missing) == 0 {
			return nil
		}
		if !delay.Sleep(ctx, time.Second) {
			return fmt.Errorf("the monitors of %s have not joined the quorum: open TCP port %d, see /var/log/ceph there, and run this command again", strings.Join(missing, ", "), cephapi.MonitorPort)
		}
	}
}

func (m *Manager) startDaemons(ctx context.Context, c connection, h host) error {
	name := cephapi.HostOf(h.node.Name)
	manager, err := c.client().KeyOf(ctx, "mgr."+name)
	if err != nil {
		return err
	}
	metadataServer, err := c.client().KeyOf(ctx, "mds."+ceph.MetadataServerID(name))
	if err != nil {
		return err
	}
	config := c.configFor(h)
	config.ManagerKey, config.MetadataServerKey = string(manager), string(metadataServer)
	_, err = callNode(ctx, m, h.node, cephapi.ConfigureRoute, config)
	return err
}

// updateMonitorLists rewrites ceph.conf on the hosts that have only disks. Their OSDs read it when they start.
func (m *Manager) updateMonitorLists(ctx context.Context, c connection, done []host, report progress) error {
	nodes, synced := m.SyncedNodes()
	if !synced {
		report.warnf("this peer does not know the nodes yet, so they may lack the list of monitors. Run this command again.")
	}
	for _, node := range nodes {
		if !slices.Contains(c.Hosts, cephapi.HostOf(node.Name)) || slices.ContainsFunc(done, func(h host) bool { return h.node.Name == node.Name }) {
			continue
		}
		err := fmt.Errorf("node %s is not ready", node.Name)
		if address, parseErr := netip.ParseAddr(hostclient.ForNode(node).Address); parseErr == nil && kubenode.IsReady(node) {
			_, err = callNode(ctx, m, node, cephapi.ConfigureRoute, c.configFor(host{address: address}))
		}
		if err != nil {
			report.warnf("%v. If it stays in the cluster, run this command again to give it the list of monitors.", err)
		}
	}
	return ctx.Err()
}

// retire stops daemons that Ceph no longer needs. Their host may be gone, so a failure is only reported.
func (m *Manager) retire(ctx context.Context, hostName string, request cephapi.RetireRequest, report progress) {
	nodes, _ := m.SyncedNodes()
	err := fmt.Errorf("no ready node has the host name %s", hostName)
	for _, node := range nodes {
		if cephapi.HostOf(node.Name) == hostName && kubenode.IsReady(node) {
			_, err = callNode(ctx, m, node, cephapi.RetireRoute, request)
		}
	}
	if err != nil {
		report.warnf("%v. When the host is back, run `%s` there.", err, manualRetirement(hostName, request))
	}
}

// manualRetirement returns commands that remove only the daemons of a request. The host may have others.
func manualRetirement(hostName string, request cephapi.RetireRequest) string {
	if request.OSD != nil {
		return fmt.Sprintf("systemctl disable --now ceph-osd@%d; umount -q /var/lib/ceph/osd/ceph-%[1]d; rm -r /var/lib/ceph/osd/ceph-%[1]d; systemctl restart noded", *request.OSD)
	}
	return fmt.Sprintf("systemctl disable --now ceph-mon@%s ceph-mgr@%[1]s ceph-mds@%[2]s", hostName, ceph.MetadataServerID(hostName))
}
