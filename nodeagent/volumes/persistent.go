package volumes

import (
	"context"
	"errors"
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/ephemeral"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// claimed says whether the volume is a PersistentVolume that a claim is bound to.
func claimed(v *v1.Volume) bool { return v.PersistentVolumeClaim != nil || v.Ephemeral != nil }

// persistent makes the PersistentVolume of a claim be there for the pod. Once it is
// there, the API is not asked again.
func (m *Manager) persistent(ctx context.Context, vol *kind.Volume, v *v1.Volume) (kind.Location, error) {
	b, known := m.savedBinding(vol.Pod.UID, v.Name)
	if !known {
		var err error
		if b, err = m.bound(ctx, vol.Pod, v); err == nil {
			err = m.checkNodeAffinity(ctx, vol.Pod, b.PV)
		}
		if err != nil {
			// An earlier noded kept no notes, and what its pods have stays.
			if mounted, merr := mounts.Is(vol.Dir); merr != nil || !mounted {
				return kind.Location{}, errors.Join(err, merr)
			}
			return kind.Location{Path: vol.Dir, ReadOnly: vol.ReadOnly || mounts.ReadOnly(vol.Dir)}, nil
		}
	}
	vol.PV, vol.Claim = b.PV, b.Claim
	if err := checkVolumeMode(vol); err != nil {
		return kind.Location{}, err
	}
	k := m.findPlugin(vol)
	if k == nil {
		return kind.Location{}, fmt.Errorf("PersistentVolume %s: this kind of volume is not supported by this node", b.PV.Name)
	}
	place, err := k.Mount(ctx, vol)
	if err != nil {
		return kind.Location{}, fmt.Errorf("PersistentVolume %s: %w", b.PV.Name, err)
	}
	place.ReadOnly = place.ReadOnly || vol.ReadOnly
	if !known {
		err = m.saveBinding(vol.Pod.UID, v.Name, b)
	}
	return place, err
}

// bound returns the PersistentVolume behind a pod's volume. That both sides name
// each other is checked here too: a claim that was made anew under its old name
// must not reach the data of the old one.
func (m *Manager) bound(ctx context.Context, pod *v1.Pod, v *v1.Volume) (pvcBinding, error) {
	var name string
	if v.PersistentVolumeClaim != nil {
		name = v.PersistentVolumeClaim.ClaimName
	} else {
		name = ephemeral.VolumeClaimName(pod, v)
	}
	claim, err := m.settled(ctx, pod.Namespace, name)
	if err != nil {
		return pvcBinding{}, fmt.Errorf("get PVC %s: %w", name, err)
	}
	if v.Ephemeral != nil {
		if err := ephemeral.VolumeIsForPod(pod, claim); err != nil {
			return pvcBinding{}, err
		}
	}
	if claim.Status.Phase == v1.ClaimLost {
		return pvcBinding{}, fmt.Errorf("PVC %s has lost its PersistentVolume %s: see `kubectl describe pvc -n %s %s`", name, claim.Spec.VolumeName, pod.Namespace, name)
	}
	if claim.Status.Phase != v1.ClaimBound || claim.Spec.VolumeName == "" {
		return pvcBinding{}, fmt.Errorf("PVC %s is not bound to a volume yet", name)
	}
	pv, err := m.client.CoreV1().PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
	if err != nil {
		return pvcBinding{}, fmt.Errorf("get the PersistentVolume of PVC %s: %w", name, err)
	}
	if pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != claim.UID {
		return pvcBinding{}, fmt.Errorf("PersistentVolume %s is bound to a PVC other than %s", pv.Name, name)
	}
	if pv, err = translateToCSI(pv); err != nil {
		return pvcBinding{}, err
	}
	return pvcBinding{PV: pv, Claim: claim}, nil
}

// settled returns a claim. A pod is sent here as soon as its claim and the volume name each other, and the claim's status
// follows moments later: that is waited for.
func (m *Manager) settled(ctx context.Context, namespace, name string) (*v1.PersistentVolumeClaim, error) {
	for pause := 10 * time.Millisecond; ; pause *= 2 {
		claim, err := m.client.CoreV1().PersistentVolumeClaims(namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil || pause > time.Second || claim.Status.Phase == v1.ClaimBound || claim.Status.Phase == v1.ClaimLost ||
			!metav1.HasAnnotation(claim.ObjectMeta, volume.AnnBindCompleted) {
			return claim, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(pause):
		}
	}
}
