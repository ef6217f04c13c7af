package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/replacement"
)

func (c cluster) changeVolume(ctx context.Context, o volumeObjects, action replacement.Action) error {
	switch action {
	case replacement.StartRestore:
		return c.startRestore(ctx, o)
	case replacement.UseRestored:
		// From now on, the deletion of the staging PVC must not delete the volume.
		if err := c.setReclaimPolicy(ctx, o.stagingPV, corev1.PersistentVolumeReclaimRetain); err != nil {
			return err
		}
		pv, restored := o.original.DeepCopy(), o.stagingPV.Spec
		pv.Spec.CSI, pv.Spec.Capacity, pv.Spec.NodeAffinity = restored.CSI, restored.Capacity, restored.NodeAffinity
		return c.exchangePV(ctx, o.current, pv)
	case replacement.UseOriginal:
		pv := o.original.DeepCopy()
		onNewNode := corev1.NodeSelectorRequirement{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{o.newNode}}
		pv.Spec.NodeAffinity.Required.NodeSelectorTerms = []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{onNewNode}}}
		return c.exchangePV(ctx, o.current, pv)
	case replacement.DiscardStaging:
		return c.discardStaging(ctx, o)
	default:
		return fmt.Errorf("the action %d does not apply to a volume", action)
	}
}

// startRestore does what `controld backup restore --pvc --to --node` does.
func (c cluster) startRestore(ctx context.Context, o volumeObjects) error {
	to := stagingClaim(o.Volume)
	started, err := c.restores.Start(ctx, sitebackup.RestoreRequest{Set: o.Set, Targets: []sitebackup.RestoreTarget{{From: o.Claim, To: to}}})
	if err != nil {
		return err
	}
	spec := o.original.Spec
	claim := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: to.Namespace, Name: to.Name, Annotations: map[string]string{sitebackup.ExcludeAnnotation: "true"}},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &spec.StorageClassName, AccessModes: spec.AccessModes, VolumeMode: spec.VolumeMode,
			Resources: corev1.VolumeResourceRequirements{Requests: spec.Capacity},
		},
	}
	restoreclaim.SetSource(claim, started[0].Token, o.newNode)
	_, err = c.client.CoreV1().PersistentVolumeClaims(to.Namespace).Create(ctx, claim, metav1.CreateOptions{})
	return err
}

// patchPV fails if another PersistentVolume has taken the name, because a UID cannot change.
func (c cluster) patchPV(ctx context.Context, pv *corev1.PersistentVolume, metadata, spec string) error {
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q%s},"spec":{%s}}`, pv.UID, metadata, spec)
	_, err := c.client.CoreV1().PersistentVolumes().Patch(ctx, pv.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

func (c cluster) setReclaimPolicy(ctx context.Context, pv *corev1.PersistentVolume, policy corev1.PersistentVolumeReclaimPolicy) error {
	return c.patchPV(ctx, pv, "", fmt.Sprintf(`"persistentVolumeReclaimPolicy":%q`, policy))
}

// exchangePV replaces a bound PersistentVolume, whose source and node cannot be edited. Its PVC is Lost in between, and
// is then bound again. old may be nil.
func (c cluster) exchangePV(ctx context.Context, old, next *corev1.PersistentVolume) error {
	pvs := c.client.CoreV1().PersistentVolumes()
	if old != nil {
		if err := c.setReclaimPolicy(ctx, old, corev1.PersistentVolumeReclaimRetain); err != nil {
			return err
		}
		if err := ignoreNotFound(pvs.Delete(ctx, old.Name, byUID(old.UID))); err != nil {
			return err
		}
		if err := ignoreNotFound(c.patchPV(ctx, old, `,"finalizers":null`, "")); err != nil {
			return err
		}
	}
	_, err := pvs.Create(ctx, next, metav1.CreateOptions{})
	return err
}

// discardStaging deletes the staging PVC last, so that a repetition still finds its PersistentVolume.
func (c cluster) discardStaging(ctx context.Context, o volumeObjects) error {
	api := c.client.CoreV1()
	switch {
	case o.stagingPV == nil:
	case handleOf(o.stagingPV) == handleOf(o.current):
		if o.stagingPV.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
			return errors.New("PersistentVolume " + o.stagingPV.Name + " has the restored data, but not the reclaim policy Retain: set that again")
		}
		if err := c.restartWaitingPods(ctx, o); err != nil {
			return err
		}
		if err := ignoreNotFound(api.PersistentVolumes().Delete(ctx, o.stagingPV.Name, byUID(o.stagingPV.UID))); err != nil {
			return err
		}
	case o.state.PV == replacement.PVOriginal || o.state.HasOriginal: // No pod has used the copy. Otherwise, its policy decides.
		if err := c.setReclaimPolicy(ctx, o.stagingPV, corev1.PersistentVolumeReclaimDelete); err != nil {
			return err
		}
	}
	return ignoreNotFound(api.PersistentVolumeClaims(o.staging.Namespace).Delete(ctx, o.staging.Name, byUID(o.staging.UID)))
}

// restartWaitingPods replaces the pods whose node has been trying to mount the lost volume, and so waits between attempts.
func (c cluster) restartWaitingPods(ctx context.Context, o volumeObjects) error {
	api := c.client.CoreV1().Pods(o.Namespace)
	pods, err := api.List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + o.newNode + ",status.phase=Pending"})
	if err != nil {
		return err
	}
	usesClaim := func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == o.Name
	}
	for _, pod := range pods.Items {
		owner := metav1.GetControllerOf(&pod) // A Job would count the deletion as a failure.
		if owner == nil || owner.Kind == "Job" || pod.CreationTimestamp.After(o.current.CreationTimestamp.Time) || !slices.ContainsFunc(pod.Spec.Volumes, usesClaim) {
			continue
		}
		if err := ignoreNotFound(api.Delete(ctx, pod.Name, byUID(pod.UID))); err != nil {
			return err
		}
	}
	return nil
}
