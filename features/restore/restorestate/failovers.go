package restorestate

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/store"
)

// KeepMovedPods replaces each StatefulSet pod in restored with its successor in replaced, if that is on another node.
// That spares the application a restart.
//
// It returns the pods that it kept, as NAMESPACE/NAME. HoldPods stops a successor whose template, or an object that it
// depends on, is newer than the snapshot. The arguments and the handling of errors are those of InvalidateAttachments.
func KeepMovedPods(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (kept []string, err error) {
	if replaced == nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	err = forEachKey(replaced, podPrefix, func(kv *mvccpb.KeyValue) error {
		old, latest := &corev1.Pod{}, &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, latest); err != nil {
			return err
		}
		owner := metav1.GetControllerOf(latest)
		if owner == nil || owner.Kind != "StatefulSet" || latest.Spec.NodeName == "" || podFinished(latest) {
			return nil
		}
		// A snapshot that was taken during the failover has the StatefulSet, but may lack the pod.
		set := &appsv1.StatefulSet{}
		wanted := c.get(ctx, restored, appsv1.Resource("statefulsets"), "/registry/statefulsets/"+latest.Namespace+"/"+owner.Name, set) && wantsPod(set, latest.Name)
		if exists := c.get(ctx, restored, podResource, string(kv.Key), old); !exists && !wanted || old.Spec.NodeName == latest.Spec.NodeName {
			return nil
		}
		revision := latest.Labels[appsv1.ControllerRevisionHashLabelKey]
		hasNewerTemplate := revision != set.Status.UpdateRevision && revision != set.Status.CurrentRevision
		if set.UID != owner.UID || hasNewerTemplate || !c.dependenciesMatch(ctx, restored, replaced, latest) {
			return nil
		}
		kept = append(kept, latest.Namespace+"/"+latest.Name)
		return put(restored, kv.Key, kv.Value)
	})
	return kept, err
}

// wantsPod reports whether the ordinal in a pod's name is among the replicas of a StatefulSet.
func wantsPod(set *appsv1.StatefulSet, name string) bool {
	ordinal, err := strconv.Atoi(strings.TrimPrefix(name, set.Name+"-"))
	if set.Spec.Ordinals != nil {
		ordinal -= int(set.Spec.Ordinals.Start)
	}
	return err == nil && ordinal >= 0 && ordinal < int(ptr.Deref(set.Spec.Replicas, 1))
}

// dependenciesMatch reports whether restored has the pod's node, and binds its PVCs to the same volumes as replaced.
func (c *storageCodec) dependenciesMatch(ctx context.Context, restored, replaced *store.Store, pod *corev1.Pod) bool {
	differs := func(v corev1.Volume) bool {
		if v.PersistentVolumeClaim == nil {
			return v.Ephemeral != nil
		}
		resource := corev1.Resource("persistentvolumeclaims")
		key := "/registry/persistentvolumeclaims/" + pod.Namespace + "/" + v.PersistentVolumeClaim.ClaimName
		var old, latest corev1.PersistentVolumeClaim
		return !c.get(ctx, restored, resource, key, &old) || !c.get(ctx, replaced, resource, key, &latest) || old.Spec.VolumeName != latest.Spec.VolumeName
	}
	return hasKey(restored, nodePrefix+pod.Spec.NodeName) && len(pod.Spec.ResourceClaims) == 0 && !slices.ContainsFunc(pod.Spec.Volumes, differs)
}
