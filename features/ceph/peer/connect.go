package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	connectTimeout = 30 * time.Second
	// oldestRelease is the oldest major version of Ceph that has the commands that package ceph uses.
	oldestRelease = 16
)

// clusterID returns an identifier of this cluster that survives a restore.
func (m *Manager) clusterID(ctx context.Context) (string, error) {
	kube, err := m.API.Client()
	if err != nil {
		return "", err
	}
	return clusterIDOf(ctx, kube)
}

func clusterIDOf(ctx context.Context, kube kubernetes.Interface) (string, error) {
	namespace, err := kube.CoreV1().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	return string(namespace.UID), nil
}

// checkNoVolumes returns an error if any PV belongs to one of the driver's pools.
func (m *Manager) checkNoVolumes(ctx context.Context, pools ...string) error {
	kube, err := m.API.Client()
	if err != nil {
		return err
	}
	all, err := kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all.Items, func(pv corev1.PersistentVolume) bool {
		return pv.Spec.CSI != nil && pv.Spec.CSI.Driver == cephapi.Driver && slices.ContainsFunc(pools, func(pool string) bool { return strings.HasPrefix(pv.Spec.CSI.VolumeHandle, pool+"/") })
	}); i >= 0 {
		return fmt.Errorf("the PV %s has its data in the Ceph pool that is connected now: delete the PVCs and PVs of %s first", all.Items[i].Name, cephapi.Driver)
	}
	return nil
}

// connect also replaces the key or the monitors of the present connection.
func (m *Manager) connect(ctx context.Context, request cephapi.ConnectRequest, report progress) error {
	plan, err := m.checkMayConnect(ctx)
	if err != nil {
		return err
	}
	old, err := m.connection()
	if err != nil && !errors.Is(err, errNotConnected) {
		return err
	}
	c, owner, err := m.probe(ctx, request)
	if err != nil {
		return err
	}
	if err := c.checkSettings(ctx); err != nil {
		return err
	}
	var replaced []string
	if old.FSID != "" && (old.FSID != c.FSID || old.BlockPool != c.BlockPool) {
		replaced = append(replaced, cephapi.Replicated)
	}
	if old.FSID != "" && (old.FSID != c.FSID || old.FileSystem != c.FileSystem) {
		replaced = append(replaced, cephapi.Shared)
	}
	if err := m.checkNoVolumes(ctx, replaced...); err != nil || hostapi.IsDryRun(ctx) {
		return err
	}
	m.installClients(ctx, report)
	if err := m.checkPeerTools(ctx, report); err != nil {
		return err
	}
	if err := m.checkNoVolumes(ctx, replaced...); err != nil { // The installation can take minutes.
		return err
	}
	if err := c.client().SetOwner(ctx, owner); err != nil {
		return fmt.Errorf("%w: the user needs the capabilities that the manual lists", err)
	}
	c.version = old.version
	if err := m.save(ctx, &c, plan); err != nil {
		return err
	}
	c.reportUnusablePools(ctx, report)
	return m.ensureClasses(ctx, c)
}

// checkSettings changes no setting, because other clients may use the same Ceph cluster.
func (c connection) checkSettings(ctx context.Context) error {
	if c.FileSystem == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	problems, err := c.client().UnsafeSettings(ctx)
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return fmt.Errorf("nothing was changed, because shared volumes would not be safe:\n%s", strings.Join(problems, "\n"))
	}
	return nil
}

// reportUnusablePools looks for a volume in each pool, which needs the OSDs and the manager. A failure does not prevent the
// connection, because `controld storage disk add` needs that to repair the cluster.
func (c connection) reportUnusablePools(ctx context.Context, report progress) {
	c.callTimeout = connectTimeout
	for _, name := range []string{cephapi.Replicated, cephapi.Shared} {
		volumes, err := c.pool(name)
		if err != nil { // The connection is without that class.
			continue
		}
		if _, err := volumes.Size(ctx, "connection-test"); err != nil && !errors.Is(err, ceph.ErrNotFound) {
			report.warnf("it is not known whether the class %s works: %v. Check the user's capabilities, and `controld storage`.", name, err)
		}
	}
}

// probe checks a request against Ceph, and returns the connection and the owner to store.
func (m *Manager) probe(ctx context.Context, request cephapi.ConnectRequest) (c connection, owner ceph.OwnerRecord, _ error) {
	if len(request.Monitors) == 0 || request.Key == "" || request.BlockPool+request.FileSystem == "" {
		return c, owner, errors.New("a connection needs monitors, a key, and a pool or a file system")
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	client := ceph.Client{Monitors: request.Monitors, User: request.User, Key: ceph.Key(request.Key)}
	if err := ceph.FindPrograms(); err != nil {
		return c, owner, err
	}
	monitors, err := client.MonitorMap(ctx)
	if err != nil {
		return c, owner, fmt.Errorf("%w: check the addresses, the user and the key, and that the monitors accept encrypted connections", err)
	}
	if monitors.MinRelease < oldestRelease {
		return c, owner, fmt.Errorf("the cluster runs Ceph %d: upgrade it to %d or later", monitors.MinRelease, oldestRelease)
	}
	pools, fileSystems, err := client.Contents(ctx)
	switch {
	case err != nil:
		return c, owner, err
	case request.BlockPool != "" && !slices.Contains(pools, request.BlockPool):
		return c, owner, fmt.Errorf("there is no pool %q in Ceph: choose one of %q with --pool", request.BlockPool, pools)
	case request.FileSystem != "" && !slices.Contains(fileSystems, request.FileSystem):
		return c, owner, fmt.Errorf("there is no file system %q in Ceph: choose one of %q with --file-system", request.FileSystem, fileSystems)
	}
	daemons, err := client.Daemons(ctx)
	if err == nil {
		owner, err = client.Owner(ctx)
	}
	if err != nil {
		return c, owner, fmt.Errorf("%w: the user needs the capabilities that the manual lists", err)
	}
	cluster, err := m.clusterID(ctx)
	if err != nil {
		return c, owner, err
	}
	if owner.Cluster != "" && owner.Cluster != cluster && !request.TakeOver {
		return c, owner, errors.New("another Tripod cluster uses this Ceph cluster, and only one can: " +
			"run `controld storage disconnect` there, or add --take-over if that cluster is gone")
	}
	owner.Cluster = cluster
	return connection{
		FSID: monitors.FSID, Monitors: maps.Clone(monitors.Addresses), User: request.User, Key: request.Key,
		BlockPool: request.BlockPool, FileSystem: request.FileSystem, Hosts: daemons.Hosts(), SetUpByTripod: owner.SetUpByTripod,
	}, owner, nil
}

// disconnect deletes the classes between two checks, so that no volume is provisioned after the second.
func (m *Manager) disconnect(ctx context.Context, _ hostapi.None, report progress) error {
	c, err := m.connection()
	unreadable := errors.Is(err, errUnreadable)
	if err != nil && !unreadable {
		return err
	}
	if err := m.checkNoVolumes(ctx, cephapi.Replicated, cephapi.Shared); err != nil || hostapi.IsDryRun(ctx) {
		return err
	}
	if err := m.stopProvisioning(ctx); err != nil {
		return errors.Join(err, m.ensureClasses(ctx, c))
	}
	if !unreadable {
		c.deregister(ctx, report)
	}
	return m.save(ctx, &connection{Disconnected: true, version: c.version})
}

// stopProvisioning deletes the classes, and fails if a volume was created meanwhile.
func (m *Manager) stopProvisioning(ctx context.Context) error {
	kube, err := m.API.Client()
	if err != nil {
		return err
	}
	if err := deleteClasses(ctx, kube); err != nil {
		return err
	}
	return m.checkNoVolumes(ctx, cephapi.Replicated, cephapi.Shared)
}

// deregister removes the ownership record and the users of this cluster from Ceph. It only reports a failure, because
// the Ceph cluster may no longer exist.
func (c connection) deregister(ctx context.Context, report progress) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if trash, err := c.client().TrashRecords(ctx, ""); err == nil && len(trash) > 0 {
		report.warnf("Ceph keeps the data of %d deleted volumes. To erase them, connect again and run `controld volume erase`.", len(trash))
	}
	const removeUsers = "Remove the users client.tripod-copy.* and client.tripod-rbd.* with `ceph auth rm`."
	if err := c.client().SetOwner(ctx, ceph.OwnerRecord{SetUpByTripod: c.SetUpByTripod}); err != nil {
		report.warnf("%v. Another cluster will need --take-over to connect. %s", err, removeUsers)
		return
	}
	if err := c.client().DeleteCommandUsers(ctx); err != nil {
		report.warnf("%v. %s", err, removeUsers)
	}
}
