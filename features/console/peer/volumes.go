package peer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/usage"
)

const nearlyFullPercent = 90

// claim is the summary of a PVC.
type claim struct {
	consoleapi.Volume
	uid types.UID
	// problem completes "PVC NAME" if the level is that of a problem.
	problem string
}

func claimOf(object runtime.Object) *claim {
	pvc, ok := object.(*corev1.PersistentVolumeClaim)
	if !ok {
		return nil
	}
	c := &claim{uid: pvc.UID, Volume: consoleapi.Volume{
		Namespace: pvc.Namespace, Name: pvc.Name, Class: ptr.Deref(pvc.Spec.StorageClassName, ""),
		Bytes: cmp.Or(pvc.Status.Capacity.Storage().Value(), pvc.Spec.Resources.Requests.Storage().Value()),
	}}
	switch {
	case pvc.DeletionTimestamp != nil:
		c.State, c.Level = "Terminating", consoleapi.LevelInfo
	case pvc.Status.Phase == corev1.ClaimBound:
		c.State, c.Level = "Bound", consoleapi.LevelOK
	case pvc.Status.Phase == corev1.ClaimLost:
		c.State, c.Level, c.problem = "Lost", consoleapi.LevelCritical, "has lost its volume"
	default: // A PVC waits for its first pod, whose workload shows whether that is a problem.
		c.State, c.Level = "Pending", consoleapi.LevelInfo
	}
	return c
}

func (b *builder) backupStatus(ctx context.Context) *sitebackup.Status {
	if b.Backups == nil {
		return nil
	}
	status := b.backups.get(ctx, none{})
	b.known("the state of the backups", status.err)
	return status.value
}

// readVolumes returns the PVCs that the user may list, in all namespaces. Measurements and backups are matched by UID,
// so a PVC does not inherit those of an earlier one with its name.
func (b *builder) readVolumes(ctx context.Context) (visible []claim) {
	if b.seesNothing() {
		return nil
	}
	all := b.claims.get(ctx, none{})
	b.known("all PVCs", all.err)
	byUID := map[types.UID]int{}
	for _, item := range all.value {
		if b.mayList(item.summary.Namespace, claimResource) {
			byUID[item.summary.uid] = len(visible)
			visible = append(visible, *item.summary)
		}
	}
	if len(visible) == 0 {
		return nil
	}
	for _, v := range ptr.Deref(b.backupStatus(ctx), sitebackup.Status{}).Volumes {
		if i, ok := byUID[types.UID(v.UID)]; ok {
			c := &visible[i]
			c.Backup, c.LastBackup = string(v.Outcome), v.LastGood
			if !isProblem(c.Level) && (v.Outcome == sitebackup.Failed || v.Outcome == sitebackup.Unsupported) {
				c.Level, c.problem = consoleapi.LevelWarning, "is missing from the last backup"
			}
		}
	}
	for _, v := range b.latestUsage(ctx).Volumes {
		if i, ok := byUID[v.UID]; ok {
			c := &visible[i]
			c.Fill = new(fillOf(v.Fill))
			if percent := 100 * float64(v.UsedBytes) / float64(max(v.CapacityBytes, 1)); percent >= nearlyFullPercent && c.Level != consoleapi.LevelCritical {
				c.Level, c.problem = consoleapi.LevelWarning, fmt.Sprintf("is %d%% full", int(percent))
				if v.IsFull {
					c.Level = consoleapi.LevelCritical
				}
			}
		}
	}
	return visible
}

func fillOf(f usage.Fill) consoleapi.Fill {
	return consoleapi.Fill{Checked: f.Time, Used: f.UsedBytes, Total: f.CapacityBytes, FullAt: f.FullAt}
}

func (b *builder) addVolumes(ctx context.Context) {
	b.denyUnlistable(claimResource)
	volumes := &consoleapi.Volumes{}
	b.page.Volumes = volumes
	for _, c := range b.visibleVolumes() {
		if b.selected(c.Namespace, claimResource) {
			volumes.Items = append(volumes.Items, c.Volume)
		}
	}
	volumes.Items, volumes.More = keepWorst(volumes.Items, b.objects, func(v consoleapi.Volume) consoleapi.Level { return v.Level })
	slices.SortFunc(volumes.Items, func(x, y consoleapi.Volume) int {
		return cmp.Or(cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name))
	})
	volumes.BackupsKnown = len(volumes.Items) > 0 && b.backupStatus(ctx) != nil
	if !b.site {
		// The trash names a PVC's namespace only by name, so it could hold the volumes of an earlier team.
		b.deny(denySite("the pools and the trash"))
		return
	}
	for _, pool := range b.latestUsage(ctx).Pools {
		volumes.Pools = append(volumes.Pools, consoleapi.Pool{Node: pool.Node, Name: pool.Name, Fill: fillOf(pool.Fill)})
	}
	volumes.Pools = fullestPools(volumes.Pools, b.objects)
	if status := b.backupStatus(ctx); status != nil {
		volumes.Backups = &consoleapi.Backups{LastGood: status.LastGood, Next: status.NextBackup}
	}
	volumes.Trash = b.trashOf(ctx)
}

// fullestPools returns at most n pools, sorted by node and name.
func fullestPools(pools []consoleapi.Pool, n int) []consoleapi.Pool {
	if len(pools) > n {
		share := func(p consoleapi.Pool) float64 { return float64(p.Fill.Used) / float64(max(p.Fill.Total, 1)) }
		slices.SortStableFunc(pools, func(x, y consoleapi.Pool) int { return cmp.Compare(share(y), share(x)) })
		pools = pools[:n]
	}
	slices.SortFunc(pools, func(x, y consoleapi.Pool) int {
		return cmp.Or(cmp.Compare(x.Node, y.Node), cmp.Compare(x.Name, y.Name))
	})
	return pools
}

func (b *builder) trashOf(ctx context.Context) *consoleapi.Trash {
	if b.Trash == nil {
		return nil
	}
	listing := b.trash.get(ctx, none{})
	if !b.knownByNow("the trash", listing.err) {
		return nil
	}
	if unread := listing.value.Unread; len(unread) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(unread)))
		b.addGap(fmt.Sprintf("Cannot read the trash in %d of its places, starting with %s: %s", len(unread), first, unread[first]))
	}
	trash := &consoleapi.Trash{Checked: listing.checked}
	for _, v := range slices.Backward(listing.value.Volumes) {
		item := consoleapi.TrashedVolume{Bytes: v.Size, Deleted: v.Deleted}
		item.Namespace, item.Name, _ = strings.Cut(v.Claim, "/")
		item.Name = cmp.Or(item.Name, v.Name())
		if v.Location != disks.CephLocation {
			item.Node = v.Location
		}
		switch {
		case !b.selected(item.Namespace, claimResource):
		case len(trash.Items) < b.objects:
			trash.Items = append(trash.Items, item)
		default:
			trash.More++
		}
	}
	return trash
}

func (b *builder) addCeph(ctx context.Context) {
	if b.Ceph == nil {
		return
	}
	status := b.ceph.get(ctx, none{})
	if !b.knownByNow("the state of Ceph", status.err) {
		return
	}
	s := status.value
	ceph := &consoleapi.Ceph{
		Checked: status.checked, Connected: s.Connected, Health: s.Health, Level: consoleapi.LevelWarning,
		Usage: consoleapi.Usage{Used: s.UsedBytes, Total: s.Bytes}, Warnings: slices.Clone(s.Warnings),
	}
	switch {
	case !s.Connected:
		ceph.Level = consoleapi.LevelInfo
	case s.Health == "":
		ceph.Level = consoleapi.LevelUnknown
	case s.Health == "HEALTH_ERR":
		ceph.Level = consoleapi.LevelCritical
	case s.Health == "HEALTH_OK" && len(s.Warnings) == 0:
		ceph.Level = consoleapi.LevelOK
	}
	for _, monitor := range s.Monitors {
		ceph.Monitors = append(ceph.Monitors, monitor.String())
	}
	for _, d := range s.Disks {
		ceph.Disks = append(ceph.Disks, consoleapi.CephDisk{
			ID: d.ID, Host: d.Host, Device: d.Device, Up: d.Up, In: d.In, Usage: consoleapi.Usage{Used: d.UsedBytes, Total: d.Bytes},
		})
	}
	b.page.Ceph = ceph
}
