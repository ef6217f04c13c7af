package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const nodeRequestTimeout = 30 * time.Second

// addVolumes lists the PersistentVolumes that are tied to a node.
func (c cluster) addVolumes(ctx context.Context, r *record, node string) error {
	pvs, err := c.client.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	r.PVs = map[string]*corev1.PersistentVolume{}
	var others []string
	for _, pv := range pvs.Items {
		if !isTiedTo(&pv, node) {
			continue
		}
		if pv.Spec.CSI == nil || pv.Spec.CSI.Driver != disks.Driver || pv.Status.Phase != corev1.VolumeBound || pv.Spec.ClaimRef == nil {
			others = append(others, pv.Name)
			continue
		}
		pool, _, _ := strings.Cut(pv.Spec.CSI.VolumeHandle, "/")
		claim := pv.Spec.ClaimRef
		r.Volumes = append(r.Volumes, replacement.Volume{
			Claim: sitebackup.Claim{Namespace: claim.Namespace, Name: claim.Name}, ClaimUID: claim.UID,
			PV: pv.Name, PVUID: pv.UID, Pool: pool, Bytes: pv.Spec.Capacity.Storage().Value(),
		})
		r.PVs[pv.Name] = &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: pv.Name, Labels: pv.Labels, Annotations: pv.Annotations}, Spec: pv.Spec}
	}
	slices.SortFunc(r.Volumes, func(a, b replacement.Volume) int { return cmp.Compare(a.Key(), b.Key()) })
	if len(others) > 0 {
		r.Notes = append(r.Notes, "These PersistentVolumes of the host are not restored, because they have no PVC or another driver: "+strings.Join(others, ", ")+".")
	}
	return nil
}

// isTiedTo reports whether the node affinity of a PersistentVolume names only one node.
func isTiedTo(pv *corev1.PersistentVolume, node string) bool {
	if pv.Spec.NodeAffinity == nil || pv.Spec.NodeAffinity.Required == nil {
		return false
	}
	terms := pv.Spec.NodeAffinity.Required.NodeSelectorTerms
	return len(terms) == 1 && slices.ContainsFunc(terms[0].MatchExpressions, func(e corev1.NodeSelectorRequirement) bool {
		return e.Operator == corev1.NodeSelectorOpIn && slices.Equal(e.Values, []string{node})
	})
}

func (p *pass) advanceVolumes(ctx context.Context) error {
	var node *nodeDisks
	listSets := sync.OnceValues(func() ([]sitebackup.SetInfo, error) {
		_, sets, err := p.listSets(ctx)
		return sets, err
	})
	for i, v := range p.record.Volumes {
		if v.Result != "" {
			continue
		}
		if node == nil {
			observed, err := p.cluster.observeDisks(ctx, p.record.Replacement)
			if err != nil {
				return err
			}
			node = &observed
		}
		objects, err := p.cluster.observeVolume(ctx, p.record, v, *node)
		if err != nil {
			return err
		}
		step := p.record.PlanVolume(v, objects.state)
		p.run(step, func() error {
			node = nil // The next step needs a new observation.
			if step.Action == replacement.StartRestore {
				sets, err := listSets()
				if err != nil {
					return err
				}
				if renewBackup(&v, sets) {
					return p.update(ctx, func(r *replacement.Replacement) { r.Volumes[i] = v })
				}
			}
			return p.cluster.changeVolume(ctx, objects, step.Action)
		})
		if step.IsDone() {
			if err := p.update(ctx, func(r *replacement.Replacement) { r.Volumes[i].Result = step.Text }); err != nil {
				return err
			}
		}
	}
	return nil
}

// nodeDisks is what the new node says about its storage.
type nodeDisks struct {
	isReady bool
	pools   []disks.Pool
	volumes []disks.VolumeInfo
}

func (c cluster) observeDisks(ctx context.Context, r replacement.Replacement) (d nodeDisks, _ error) {
	if !r.Progress.NodeJoined {
		return d, nil
	}
	node, err := c.newNode(ctx, r)
	if err != nil || !kubenode.IsReady(node) {
		return d, err
	}
	ctx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	d.isReady = true
	// The pools come first, so that the volumes of one that has just appeared are not missed.
	if d.pools, err = c.disks.Pools(ctx, r.NewName); err != nil {
		return d, err
	}
	d.volumes, err = c.disks.Volumes(ctx, r.NewName)
	return d, err
}

// volumeObjects has the objects of one volume. Those that do not exist are nil.
type volumeObjects struct {
	replacement.Volume
	state   replacement.VolumeState
	newNode string
	// original is the lost PersistentVolume as it was stored, and current the one that has its name now.
	original, current *corev1.PersistentVolume
	staging           *corev1.PersistentVolumeClaim
	stagingPV         *corev1.PersistentVolume
}

// stagingClaim names the PVC into which a volume is restored. It is in kube-system, where no quota of the application counts it.
func stagingClaim(v replacement.Volume) sitebackup.Claim {
	return sitebackup.Claim{Namespace: metav1.NamespaceSystem, Name: "replace-" + string(v.PVUID)}
}

func (c cluster) observeVolume(ctx context.Context, r record, v replacement.Volume, node nodeDisks) (o volumeObjects, _ error) {
	api, staging := c.client.CoreV1(), stagingClaim(v)
	o = volumeObjects{Volume: v, newNode: r.NewName, original: r.PVs[v.PV]}
	claim, err := orNil(api.PersistentVolumeClaims(v.Namespace).Get(ctx, v.Name, metav1.GetOptions{}))
	if err != nil {
		return o, err
	}
	if o.current, err = orNil(api.PersistentVolumes().Get(ctx, v.PV, metav1.GetOptions{})); err != nil {
		return o, err
	}
	if o.staging, err = orNil(api.PersistentVolumeClaims(staging.Namespace).Get(ctx, staging.Name, metav1.GetOptions{})); err != nil {
		return o, err
	}
	if o.staging != nil && o.staging.Spec.VolumeName != "" {
		if o.stagingPV, err = orNil(api.PersistentVolumes().Get(ctx, o.staging.Spec.VolumeName, metav1.GetOptions{})); err != nil {
			return o, err
		}
	}
	o.state = replacement.VolumeState{
		ClaimExists: claim != nil && claim.UID == v.ClaimUID && claim.DeletionTimestamp == nil, NewNodeIsReady: node.isReady,
		PoolWorks:   slices.ContainsFunc(node.pools, func(p disks.Pool) bool { return p.Name == v.Pool && p.Method != disks.None }),
		HasOriginal: slices.ContainsFunc(node.volumes, func(found disks.VolumeInfo) bool { return found.Handle == handleOf(o.original) }),
	}
	switch {
	case o.current != nil && o.current.UID != v.PVUID:
		o.state.PV, o.state.HasOriginal = replacement.PVExchanged, handleOf(o.current) == handleOf(o.original)
	case o.current == nil || o.current.DeletionTimestamp != nil:
		o.state.PV = replacement.PVAbsent
	}
	switch {
	case o.staging == nil:
	case o.staging.DeletionTimestamp != nil:
		o.state.Staging = replacement.StagingTerminating
	case o.staging.Status.Phase == corev1.ClaimBound && handleOf(o.stagingPV) != "": // It gets its PersistentVolume when the data is complete.
		o.state.Staging = replacement.StagingComplete
	default:
		o.state.Staging = replacement.StagingFilling
		o.state.RestoreProblem, err = c.restoreProblem(o.staging)
	}
	return o, err
}

// handleOf returns "" for nil, and for a volume without a CSI driver.
func handleOf(pv *corev1.PersistentVolume) string {
	if pv == nil || pv.Spec.CSI == nil {
		return ""
	}
	return pv.Spec.CSI.VolumeHandle
}

// restoreProblem returns why a staging PVC is not being filled, or "".
func (c cluster) restoreProblem(staging *corev1.PersistentVolumeClaim) (string, error) {
	all, err := c.restores.List()
	if err != nil {
		return "", err
	}
	object := fmt.Sprintf("pvc -n %s %s", staging.Namespace, staging.Name)
	retry := "to try again, run `kubectl delete " + object + "`"
	restore := find(all, func(r sitebackup.Restore) bool { return r.Namespace == staging.Namespace && r.Name == staging.Name })
	switch {
	case restore == nil:
		return "its restore has no record: " + retry, nil
	case restore.Phase == sitebackup.PhaseFailed || restore.Phase == sitebackup.PhaseCancelled:
		return fmt.Sprintf("its restore is %s (%s): %s", restore.Phase, restore.Error, retry), nil
	case staging.Annotations[volume.AnnSelectedNode] == "":
		return "the node cannot create the volume: see `kubectl describe " + object + "`; " + retry, nil
	case restore.Phase == sitebackup.PhaseWaiting:
		return restore.Error, nil
	}
	return "", nil
}
