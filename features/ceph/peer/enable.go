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
	corev1 "k8s.io/api/core/v1"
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
	preflight := func(ctx context.Context) (Change, error) { return m.checkEnable(ctx, request.Nodes) }
	return m.beginAndFollow(ctx, ChangeRequest{Enable: &request}, preflight, report)
}

// checkEnable is the preflight check. It chooses the FSID of a new Ceph cluster.
func (m *Manager) checkEnable(ctx context.Context, nodes []string) (Change, error) {
	if len(nodes) != monitorCount || len(slices.Compact(slices.Sorted(slices.Values(nodes)))) != monitorCount {
		return Change{}, fmt.Errorf("name %d different nodes: see `kubectl get nodes`", monitorCount)
	}
	if _, err := m.checkMayConnect(ctx); err != nil {
		return Change{}, err
	}
	c, err := m.connection()
	isNew := errors.Is(err, errNotConnected)
	if err != nil && !isNew {
		return Change{}, err
	}
	if !isNew && !c.SetUpByTripod {
		return Change{}, errors.New("the cluster is connected to a Ceph cluster that Tripod has not set up: " +
			"manage that with its own tools, or run `controld storage disconnect`")
	}
	var hosts []host
	for _, name := range nodes {
		h, err := m.inspect(ctx, name, "")
		if err != nil {
			return Change{}, err
		}
		hosts = append(hosts, h)
	}
	if isNew {
		change := Change{FSID: string(uuid.NewUUID()), NewCluster: true}
		return change, preflightError(monitorProblems(hosts, change.FSID, oldestRelease))
	}
	return Change{FSID: c.FSID}, c.checkMonitorHosts(ctx, hosts)
}

// checkMonitorHosts returns an error unless the hosts can run the monitors of an existing Ceph cluster.
func (c connection) checkMonitorHosts(ctx context.Context, hosts []host) error {
	if c.awaitsFirstQuorum() {
		if err := c.checkFirstMonitors(hosts); err != nil {
			return err
		}
		return preflightError(monitorProblems(hosts, c.FSID, oldestRelease))
	}
	minRelease, err := c.minRelease(ctx)
	if err != nil {
		return err
	}
	return preflightError(monitorProblems(hosts, c.FSID, minRelease))
}

// checkFirstMonitors returns an error unless the hosts are those with which the setup has begun.
func (c connection) checkFirstMonitors(hosts []host) error {
	if !maps.Equal(monitorAddresses(hosts), c.Monitors) {
		return fmt.Errorf("the setup of Ceph has begun on %s: run the command for those nodes", strings.Join(c.Hosts, ", "))
	}
	return nil
}

// minRelease returns the oldest major version of Ceph that a new monitor may have.
func (c connection) minRelease(ctx context.Context) (int, error) {
	if err := ceph.FindPrograms(); err != nil {
		return 0, fmt.Errorf("%w, or run this command on another peer", err)
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	current, err := c.client().MonitorMap(ctx)
	if err != nil {
		return 0, fmt.Errorf("%w: monitors can be replaced only while two of them run", err)
	}
	return max(oldestRelease, current.MinRelease), nil
}

func (m *Manager) installDaemons(ctx context.Context, nodes []string, report progress) error {
	report("Installing Ceph on " + strings.Join(nodes, ", ") + ".")
	hosts, err := m.findHosts(ctx, nodes)
	if err != nil {
		return err
	}
	var installs errgroup.Group
	for _, h := range hosts {
		installs.Go(func() error {
			_, err := callNode(ctx, m, h.node, cephapi.InstallRoute, cephapi.InstallRequest{Daemons: true})
			return err
		})
	}
	return installs.Wait()
}

// installClients installs Ceph's client on all nodes. A node that fails gets no pods with these volumes, so it is only reported.
func (m *Manager) installClients(ctx context.Context, report progress) {
	nodes, synced := m.SyncedNodes()
	if !synced {
		report.warnf("this peer does not know the nodes yet, so none has got Ceph's client. Run this command again.")
		return
	}
	report("Installing Ceph's client on all nodes.")
	install := func(ctx context.Context, h hostclient.Host) (hostapi.None, error) {
		if !kubenode.IsReady(h.Node) {
			return hostapi.None{}, fmt.Errorf("node %s is not ready", h.Name)
		}
		return callNode(ctx, m, h.Node, cephapi.InstallRoute, cephapi.InstallRequest{})
	}
	for _, r := range hostclient.FanOut(ctx, hostclient.Nodes(nodes), hostclient.Limits{Concurrency: 16, Timeout: installTimeout}, install) {
		if r.Err != nil {
			report.warnf("%v. It cannot use these volumes until it has the packages ceph-common and ceph-fuse.", r.Err)
		}
	}
}

func (c connection) configFor(h host) cephapi.HostConfig {
	return cephapi.HostConfig{FSID: c.FSID, Address: h.address, Monitors: c.Monitors}
}

// createMonitors starts the monitors of a new Ceph cluster, and deletes their key from the store once they have a quorum.
func (m *Manager) createMonitors(ctx context.Context, fsid string, nodes []string, report progress) error {
	hosts, err := m.findHosts(ctx, nodes)
	if err != nil {
		return err
	}
	c, err := m.ensureFirstConnection(ctx, fsid, hosts)
	if err != nil {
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
	if err != nil {
		return err
	}
	if err := awaitQuorum(ctx, c, slices.Collect(maps.Keys(c.Monitors))...); err != nil {
		return err
	}
	if err := c.client().SetOwner(ctx, ceph.OwnerRecord{Cluster: cluster, SetUpByTripod: true}); err != nil {
		return err
	}
	c.MonitorKey = ""
	return m.save(ctx, &c)
}

// ensureFirstConnection stores the keys of a new Ceph cluster, so that a repeated step gives every host the same ones.
func (m *Manager) ensureFirstConnection(ctx context.Context, fsid string, hosts []host) (connection, error) {
	c, err := m.stepConnection()
	if err == nil {
		return c, c.checkFirstMonitors(hosts)
	}
	if !errors.Is(err, errNotConnected) {
		return c, err
	}
	plan, err := m.checkMayConnect(ctx) // A rollback may have begun during the installation.
	if err != nil {
		return c, err
	}
	c.FSID, c.Monitors, c.SetUpByTripod = fsid, monitorAddresses(hosts), true
	c.Hosts, c.BlockPool, c.FileSystem = slices.Sorted(maps.Keys(c.Monitors)), cephapi.Replicated, cephapi.Shared
	c.User, c.Key, c.MonitorKey = "admin", string(ceph.NewKey()), string(ceph.NewKey())
	if err := m.save(ctx, &c, plan); err != nil {
		return c, err
	}
	return c, nil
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
			return fmt.Errorf("the monitors of %s have not joined the quorum: open TCP port %d, see /var/log/ceph there, and run this command again",
				strings.Join(missing, ", "), cephapi.MonitorPort)
		}
	}
}

func (m *Manager) startAllDaemons(ctx context.Context, nodes []string, report progress) error {
	report("Starting the managers and the metadata servers.")
	c, err := m.currentConnection(ctx)
	if err != nil {
		return err
	}
	hosts, err := m.findHosts(ctx, nodes)
	if err != nil {
		return err
	}
	for _, h := range hosts {
		if err := m.startDaemons(ctx, c, h); err != nil {
			return err
		}
	}
	return nil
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

// createPools creates the pools and their classes, and tells the store and the hosts which monitors Ceph has.
func (m *Manager) createPools(ctx context.Context, nodes []string, report progress) error {
	c, err := m.currentConnection(ctx)
	if err != nil {
		return err
	}
	if err := c.client().CreatePools(ctx, c.BlockPool, c.FileSystem); err != nil {
		return err
	}
	if err := applySettings(ctx, c); err != nil {
		return err
	}
	// None of these depends on another, and the hosts need the monitors even if a class cannot be created.
	classesErr := m.ensureClasses(ctx, c)
	refreshErr := m.refresh(ctx)
	listsErr := m.updateMonitorLists(ctx, c, nodes, report)
	if err := errors.Join(classesErr, refreshErr, listsErr); err != nil {
		return err
	}
	return m.recordSetup(ctx, c.FSID, false)
}

// updateMonitorLists rewrites ceph.conf on the hosts that have only disks. Their OSDs read it when they start.
func (m *Manager) updateMonitorLists(ctx context.Context, c connection, done []string, report progress) error {
	nodes, synced := m.SyncedNodes()
	if !synced {
		report.warnf("this peer does not know the nodes yet, so they may lack the list of monitors. Run this command again.")
	}
	for _, node := range nodes {
		if !slices.Contains(c.Hosts, cephapi.HostOf(node.Name)) || slices.Contains(done, node.Name) {
			continue
		}
		if err := m.updateMonitorList(ctx, c, node); err != nil {
			report.warnf("%v. If it stays in the cluster, run this command again to give it the list of monitors.", err)
		}
	}
	return ctx.Err()
}

func (m *Manager) updateMonitorList(ctx context.Context, c connection, node *corev1.Node) error {
	address, err := netip.ParseAddr(hostclient.ForNode(node).Address)
	if err != nil || !kubenode.IsReady(node) {
		return fmt.Errorf("node %s is not ready", node.Name)
	}
	_, err = callNode(ctx, m, node, cephapi.ConfigureRoute, c.configFor(host{address: address}))
	return err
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
