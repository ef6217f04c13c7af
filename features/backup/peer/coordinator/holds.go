package coordinator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// maxHold is how long the data of a deleted PVC waits for a backup that saves it.
	maxHold           = 72 * time.Hour
	holdSweepInterval = time.Minute
)

// Holds keeps the provisioner from deleting the volumes that a backup has yet to save. Their PVCs and namespaces can be
// deleted as usual. The holds are stored, so that the repetition of an interrupted or failed backup still finds the volumes.
type Holds struct {
	runs Runs
	// listing holds every volume from before a backup lists the PVCs until it has stored their holds.
	listing atomic.Bool
}

// NewHolds returns the holds in a peer's store.
func NewHolds(p *feature.Peer) *Holds {
	return &Holds{runs: newRuns(p)}
}

// Keeps reports whether the data of a PV must stay for now. The caller has found that its PVC is gone.
func (h *Holds) Keeps(pv *corev1.PersistentVolume) (bool, error) {
	if pv.Spec.ClaimRef == nil {
		return false, nil
	}
	if h.listing.Load() { // This comes first, because the hold is stored before the flag is cleared.
		return true, nil
	}
	var hold sitebackup.Hold
	if _, err := h.runs.Records.Get(sitebackup.HoldsPrefix+string(pv.Spec.ClaimRef.UID), &hold); err != nil {
		return false, err
	}
	return h.applies(hold, pv), nil
}

func (h *Holds) applies(hold sitebackup.Hold, pv *corev1.PersistentVolume) bool {
	released := hold.Since
	if changed := pv.Status.LastPhaseTransitionTime; changed != nil && changed.After(released) {
		released = changed.Time
	}
	return hold.Cluster == h.runs.cluster() && time.Since(released).Abs() < maxHold
}

// deletedClaims returns a stand-in for each PVC that is gone while its volume is held.
func (h *Holds) deletedClaims(in inventory, holds map[string]sitebackup.Hold) (claims []corev1.PersistentVolumeClaim) {
	exists := map[string]bool{}
	for _, claim := range in.claims {
		exists[string(claim.UID)] = true
	}
	for _, name := range slices.Sorted(maps.Keys(in.pvs)) {
		pv := in.pvs[name]
		ref := pv.Spec.ClaimRef
		if ref == nil || exists[string(ref.UID)] || !h.applies(holds[string(ref.UID)], pv) {
			continue
		}
		exists[string(ref.UID)] = true
		claims = append(claims, corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: ref.Namespace, Name: ref.Name, UID: ref.UID},
			Spec: corev1.PersistentVolumeClaimSpec{
				VolumeName: name, StorageClassName: &pv.Spec.StorageClassName, AccessModes: pv.Spec.AccessModes, VolumeMode: pv.Spec.VolumeMode,
			},
		})
	}
	return claims
}

// holdVolumes lists the volumes of a backup, and holds those that it will save. They include the held volumes of deleted PVCs.
func (h *Holds) holdVolumes(ctx context.Context, cluster source) ([]*volume, error) {
	h.listing.Store(true)
	defer h.listing.Store(false)
	in, err := cluster.inventory(ctx)
	if err != nil {
		return nil, err
	}
	holds, err := records.List[sitebackup.Hold](h.runs.Records, sitebackup.HoldsPrefix)
	if err != nil {
		return nil, err
	}
	in.deletedClaims = h.deletedClaims(in, holds)
	volumes, added := in.volumes(), map[string]any{}
	for _, v := range volumes {
		if v.Outcome == "" && holds[v.UID].Cluster != h.runs.cluster() {
			added[v.UID] = sitebackup.Hold{Cluster: h.runs.cluster(), Since: time.Now().UTC()}
		}
	}
	if err := writeInBatches(ctx, h.runs.Records, sitebackup.HoldsPrefix, added); err != nil {
		return nil, fmt.Errorf("keep the volumes from being deleted during the backup: %w", err)
	}
	return volumes, nil
}

// settle releases the holds after a backup has ended with the given volumes in its set. A PVC that was deleted meanwhile
// and is not in the set keeps its hold for the next backup.
func (h *Holds) settle(ctx context.Context, cluster source, written []sitebackup.Volume) error {
	holds, err := records.List[sitebackup.Hold](h.runs.Records, sitebackup.HoldsPrefix)
	if err != nil || len(holds) == 0 {
		return err
	}
	in, err := cluster.inventory(ctx)
	if err != nil {
		return err
	}
	waits := map[string]bool{}
	for _, claim := range h.deletedClaims(in, holds) {
		waits[string(claim.UID)] = !in.optsOut(claim.ObjectMeta)
	}
	for _, claim := range in.claims {
		waits[string(claim.UID)] = claim.DeletionTimestamp != nil
	}
	for _, v := range written {
		waits[v.UID] = waits[v.UID] && v.Outcome == sitebackup.Failed
	}
	released := map[string]any{}
	for uid, hold := range holds {
		if !waits[uid] || hold.Cluster != h.runs.cluster() {
			released[uid] = nil
		}
	}
	return writeInBatches(ctx, h.runs.Records, sitebackup.HoldsPrefix, released)
}

// releaseAll reports whether there were any holds.
func (h *Holds) releaseAll(ctx context.Context) (bool, error) {
	holds, err := records.List[sitebackup.Hold](h.runs.Records, sitebackup.HoldsPrefix)
	if err != nil {
		return false, err
	}
	released := map[string]any{}
	for uid := range holds {
		released[uid] = nil
	}
	return len(holds) > 0, writeInBatches(ctx, h.runs.Records, sitebackup.HoldsPrefix, released)
}

// sweepHolds releases the holds that no backup has settled, unless one is running or will be repeated.
func (c *coordinator) sweepHolds(ctx context.Context) {
	err := c.tasks.ifIdle(func() error {
		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		s, _, err := c.runs.state()
		if err != nil || isRunning(s.Backup) || s.BackupInterruptions > 0 {
			return err
		}
		return c.holds.settle(ctx, c.source, nil)
	})
	if err != nil && ctx.Err() == nil {
		c.log.Warn("cannot release the volumes that a backup held; retrying", "error", err)
	}
}

// writeInBatches stores values below a prefix, and deletes the keys whose value is nil.
func writeInBatches(ctx context.Context, s records.Store, prefix string, values map[string]any) error {
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(values)), 100) {
		batch := map[string]any{}
		for _, key := range keys {
			batch[prefix+key] = values[key]
		}
		if err := s.Write(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}
