package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/onsite"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// maxWorkers is the number of workers that a site with one peer asks for space.
	maxWorkers = 3
	// replacedCopiesAge is how long the on-site backups stay after a configured destination has replaced them.
	replacedCopiesAge = 30 * 24 * time.Hour
)

// onSiteHosts returns the peers, the workers that have a copy, and in a site with one peer the workers with the largest disks.
func (m *Manager) onSiteHosts() ([]onsite.Host, error) {
	nodes, synced := m.peer.SyncedNodes()
	if !synced {
		return nil, errors.New("this peer's Kubernetes API is not ready yet: see `controld status`")
	}
	var state sitebackup.State
	if _, err := m.peer.Records.Get(sitebackup.StateKey, &state); err != nil {
		return nil, err
	}
	position := func(name string, isWorker bool) int {
		return 1 + slices.IndexFunc(state.Copies, func(c sitebackup.CopyStatus) bool { return c.Host == name && c.IsWorker == isWorker })
	}
	var hosts []onsite.Host
	for _, p := range hostclient.Peers(m.cluster.Members(), m.cluster.ID(), m.peer.Config.APIPort) {
		h := onsite.Host{Name: p.Name, Position: position(p.Name, false), Store: m.ownCopy}
		if !p.Self {
			h.Store = destination.RemoteHost(p.Name, hostapi.PeerAPI, m.peer.Hosts.Target(p))
		}
		if i := slices.IndexFunc(nodes, func(n *corev1.Node) bool { return kubenode.HasPeer(n, p.ID, p.Name, p.Address) }); i >= 0 {
			h.Node = nodes[i].Name
		}
		hosts = append(hosts, h)
	}
	var wanted int
	if len(hosts) == 1 {
		wanted, nodes = maxWorkers, slices.SortedFunc(slices.Values(nodes), preferWorker)
	}
	for _, n := range nodes {
		h := onsite.Host{Name: n.Name, Node: n.Name, IsWorker: true, Position: position(n.Name, true)}
		if h.Position == 0 && (wanted == 0 || n.Name == hosts[0].Node) {
			continue
		}
		h.Store = destination.RemoteHost(n.Name, hostapi.KubeletAPI, m.peer.NodeTarget(n))
		hosts, wanted = append(hosts, h), max(wanted-1, 0)
	}
	return hosts, nil
}

// preferWorker orders the ready nodes first, and then by the size of their disks.
func preferWorker(a, b *corev1.Node) int {
	size := func(n *corev1.Node) int64 {
		if kubenode.ReadyCondition(n).Status != corev1.ConditionTrue {
			return -1
		}
		return n.Status.Capacity.StorageEphemeral().Value()
	}
	return cmp.Or(cmp.Compare(size(b), size(a)), cmp.Compare(a.Name, b.Name))
}

// HasSecondHost reports whether the site has more than one host.
func (m *Manager) HasSecondHost() (bool, error) {
	hosts, err := m.onSiteHosts()
	return len(hosts) > 1, err
}

func (m *Manager) survey(ctx context.Context) (onsite.Survey, error) {
	hosts, err := m.listHosts()
	if err != nil {
		return nil, err
	}
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return nil, err
	}
	return onsite.Inspect(ctx, hosts, clusterID(m.cluster), keys.onSitePassword), ctx.Err()
}

// connectOnSite returns the primary copy. With create, it starts the first one if the site has none.
func (m *Manager) connectOnSite(ctx context.Context, create bool) (*connection, error) {
	survey, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	primary := survey.Primary()
	if primary == nil {
		if err := survey.Missing(); !create || !errors.Is(err, sitebackup.ErrNoOnSiteBackups) {
			return nil, err
		}
		if primary, err = survey.FirstHost(); err != nil {
			return nil, err
		}
	}
	c := &connection{name: sitebackup.OnSite, store: m.guard(primary.Store), copies: &Copies{manager: m, Survey: survey, primary: primary}}
	if primary.Marker.ID == "" {
		primary.Marker, err = m.createFirstCopy(ctx, c)
	}
	return c, err
}

func (m *Manager) createFirstCopy(ctx context.Context, c *connection) (sitebackup.Marker, error) {
	m.markerMu.Lock()
	defer m.markerMu.Unlock()
	if err := confirmLeader(ctx, m.cluster); err != nil {
		return sitebackup.Marker{}, err
	}
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return sitebackup.Marker{}, err
	}
	marker, _, err := m.findMarker(ctx, c, keys, sitebackup.InitRequest{})
	return marker, err
}

// Copies has the on-site backups as they were when a session was opened. It is not safe for concurrent use.
type Copies struct {
	onsite.Survey
	manager  *Manager
	primary  *onsite.Copy
	password sitebackup.Secret
}

// limit measures the copies, and returns the budget for a backup.
func (c *Copies) limit(ctx context.Context) (*onsite.Budget, error) {
	c.Measure(ctx)
	if c.primary.Err != nil {
		return nil, c.primary.Err
	}
	second, _ := c.Second(c.primary) // Sync reports that. The primary copy alone protects the other hosts' volumes.
	return onsite.NewBudget(c.primary, second), nil
}

func (c *Copies) mirror(from, to *onsite.Copy) onsite.Mirror {
	return onsite.Mirror{From: from.Store, To: copyStore{ObjectStore: to.Store, cluster: c.manager.cluster}, Password: c.password, Throttle: c.manager.gateway.Throttle}
}

// repair takes the repositories that the source has for a set, and that are known to be damaged or not.
func (c *Copies) repair(ctx context.Context, from, to *onsite.Copy, damaged bool) (repaired int, _ error) {
	sets, err := catalog.Catalog{Store: c.primary.Store, Password: c.password}.Sets(ctx)
	if err != nil {
		return 0, err
	}
	selected := map[string]bool{}
	for _, set := range sets {
		for _, data := range set.Parts() {
			if from.Has(set.ID) && (set.Damage[data.Repository] != "") == damaged {
				selected[data.Repository] = true
			}
		}
	}
	repaired, err = c.mirror(from, to).Repair(ctx, slices.Sorted(maps.Keys(selected)))
	if repaired > 0 {
		c.manager.peer.Log.Warn("replaced damaged files in a copy of the backups", "host", to.Name, "files", repaired)
	}
	return repaired, err
}

// RepairPrimary repairs the repositories in which a verification has found damage, and reports whether it has changed any.
func (c *Copies) RepairPrimary(ctx context.Context) (changed bool, errs error) {
	for _, other := range c.others() {
		repaired, err := c.repair(ctx, other, c.primary, true)
		changed, errs = changed || repaired > 0, errors.Join(errs, err)
	}
	return changed, errs
}

func (c *Copies) others() onsite.Survey {
	return slices.DeleteFunc(slices.Clone(c.Survey), func(o *onsite.Copy) bool { return o == c.primary || o.Err != nil || o.Marker.ID == "" })
}

// Sync brings the second copy up to date, and then erases any others. With scrub, it also reads that copy back. It leaves
// the hosts alone that have returned since the session was opened, because their copies may be newer.
func (c *Copies) Sync(ctx context.Context, scrub bool) error {
	m := c.manager
	survey, primary := c.Survey, c.primary
	survey.Measure(ctx)
	if primary.Err != nil {
		return primary.Err
	}
	second, err := survey.Second(primary)
	if err != nil {
		return err
	}
	if err := c.mirror(primary, second).Sync(ctx); err != nil {
		return fmt.Errorf("copy them to %s: %w", second.Name, err)
	}
	if scrub {
		if _, err := c.repair(ctx, primary, second, false); err != nil {
			return err
		}
	}
	if err := confirmLeader(ctx, m.cluster); err != nil {
		return err
	}
	return survey.EraseIf(ctx, func(o *onsite.Copy) bool { return o != primary && o != second })
}

// SyncPins gives the other copies the pins of the primary one.
func (c *Copies) SyncPins(ctx context.Context) (errs error) {
	for _, other := range c.others() {
		errs = errors.Join(errs, c.mirror(c.primary, other).SyncPins(ctx))
	}
	return errs
}

// EraseReplacedCopies erases the on-site backups that this cluster alone has written, once all their sets have reached
// replacedCopiesAge. The caller has just written a complete set to a configured destination.
func (m *Manager) EraseReplacedCopies(ctx context.Context) error {
	survey, err := m.survey(ctx)
	if err != nil {
		return err
	}
	own := lineageOf(m.cluster)
	return survey.EraseIf(ctx, func(c *onsite.Copy) bool {
		marker := own.claim(c.Marker)
		return marker.Cluster == own.id && own.ownClusters(marker) == nil &&
			!slices.ContainsFunc(c.Sets, func(set sitebackup.SetInfo) bool { return set.Pinned || time.Since(set.Started) < replacedCopiesAge })
	})
}

// onSitePassword needs no stored password, which a restore of an older state loses. Only a CA's holder can seal for it.
func (k keyring) onSitePassword(marker sitebackup.Marker) (sitebackup.Secret, error) {
	if password, err := k.password(marker); err == nil {
		return password, nil
	}
	return catalog.UnsealPassword(marker.SealedPassword, k.identity)
}
