package restorestate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/api/restorehold"
	"github.com/tripod-cluster/tripod/store"
)

// Holds describes what the pods of the restored cluster wait for.
type Holds struct {
	// Writers names the pods that must stop before others get their volumes.
	Writers []string
	// Versions describes the version holds, each with its command.
	Versions []string
	// KeptPods have no controller, and stay as they are instead of returning to the snapshot.
	KeptPods []string
	// LostPods have no controller, and do not return because a pod of the same name is still stopping.
	LostPods []string
}

// HoldPods keeps pods from starting while another may still write to their volume, and from running an image on a
// volume that has had another version since the snapshot. It stores the holds that package restorehold describes, and
// takes the pods that they match off their nodes, except for those that have been running all along.
//
// A newer pod that writes to a volume which other nodes can reach stays in restored as a terminating pod. Only its node,
// or whatever finds that node dead, then removes it.
//
// It must run after KeepNewerClaims and all other changes to pods, but before UpdatePodAddresses. The arguments and
// the handling of errors are those of InvalidateAttachments.
func HoldPods(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, now time.Time) (Holds, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	h := &podHolder{storageCodec: &storageCodec{encryptionConfig: encryptionConfig}, restored: restored, replaced: replaced, now: metav1.NewTime(now)}
	if !h.sameCluster(ctx, restored, replaced) {
		return Holds{}, nil
	}
	old, oldErr := h.readVolumeUsers(ctx, restored)
	latest, latestErr := h.readVolumeUsers(ctx, replaced)
	err := forEachObject(ctx, h.storageCodec, restored, namespaceResource, func(kv *mvccpb.KeyValue, namespace *corev1.Namespace) error {
		return h.amendNamespace(ctx, kv, namespace, old[namespace.Name], latest[namespace.Name])
	})
	return h.result, errors.Join(oldErr, latestErr, err)
}

// podHolder is one run of HoldPods.
type podHolder struct {
	*storageCodec
	restored, replaced *store.Store
	now                metav1.Time
	result             Holds
}

func (h *podHolder) amendNamespace(ctx context.Context, kv *mvccpb.KeyValue, namespace *corev1.Namespace, old, latest volumeUsers) error {
	// The holds of an earlier restore count as they are now, because the operator may have ended some since the snapshot.
	holds, current := restorehold.Of(namespace), &corev1.Namespace{}
	if h.get(ctx, h.replaced, namespaceResource, string(kv.Key), current) {
		holds = restorehold.Of(current)
	}
	holds = slices.DeleteFunc(holds, func(hold restorehold.Hold) bool { return !hold.IsVersionHold() })
	holds = append(holds, findVersionHolds(old, latest, holds)...)
	for i := range holds {
		holds[i].Since = h.now
	}

	var errs []error
	var stopping []storedPod
	settled := map[string]bool{} // the pods in restored that need no hold
	for _, name := range slices.Sorted(maps.Keys(latest.pods)) {
		pod, before := latest.pods[name], old.pods[name]
		shared := h.sharedVolumes(ctx, pod.Pod)
		switch {
		case pod.Spec.NodeName == "":
		case before.Pod != nil && runsUnchanged(before.Pod, pod.Pod):
			settled[name] = true
		case before.Pod != nil && metav1.GetControllerOf(before) == nil && len(shared) > 0 && pod.DeletionTimestamp == nil:
			// The snapshot's pod needs its name until the other has stopped, and nothing would create it again.
			settled[name], h.result.KeptPods = true, append(h.result.KeptPods, pod.Namespace+"/"+name)
			errs = append(errs, copyIfMissing(h.restored, h.replaced, nodePrefix+pod.Spec.NodeName), put(h.restored, pod.kv.Key, pod.kv.Value))
		case len(shared) > 0:
			if before.Pod != nil && metav1.GetControllerOf(before) == nil && before.DeletionTimestamp == nil {
				h.result.LostPods = append(h.result.LostPods, pod.Namespace+"/"+name)
			}
			settled[name], stopping, holds = true, append(stopping, pod), append(holds, restorehold.Hold{Volumes: shared})
		}
	}
	holds = restorehold.Merge(holds)
	for _, pod := range stopping {
		errs = append(errs, h.keepAsStopping(ctx, pod))
	}
	for name, pod := range old.pods {
		if !settled[name] && len(restorehold.Matching(holds, &pod.Spec)) > 0 {
			errs = append(errs, h.holdPod(ctx, pod))
		}
	}
	return errors.Join(append(errs, h.storeHolds(ctx, kv, namespace, holds))...)
}

func (h *podHolder) storeHolds(ctx context.Context, kv *mvccpb.KeyValue, namespace *corev1.Namespace, holds []restorehold.Hold) error {
	if len(holds)+len(restorehold.Of(namespace)) == 0 {
		return nil
	}
	for _, hold := range holds {
		if hold.IsVersionHold() {
			h.result.Versions = append(h.result.Versions, fmt.Sprintf("%s after %s: `%s`",
				strings.Join(hold.Outdated, ", "), strings.Join(hold.Newer, ", "), hold.ReleaseCommand(namespace.Name)))
		}
	}
	if err := restorehold.Set(namespace, holds); err != nil {
		return err
	}
	return h.putObject(ctx, h.restored, namespaceResource, kv, namespace)
}

// runsUnchanged reports whether the node of a pod notices nothing of the restore.
func runsUnchanged(old, latest *corev1.Pod) bool {
	return old.UID == latest.UID && old.Spec.NodeName == latest.Spec.NodeName && (latest.DeletionTimestamp == nil || old.DeletionTimestamp != nil) &&
		slices.Equal(restorehold.Writes(&old.Spec), restorehold.Writes(&latest.Spec)) && latest.Labels[restorehold.StoppingLabel] == ""
}

// sharedVolumes returns the volumes that a pod in replaced writes to, except for local ones. On one node, noded makes
// each pod wait for its predecessors.
func (h *podHolder) sharedVolumes(ctx context.Context, pod *corev1.Pod) (volumes []string) {
	if _, isMirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; isMirror { // It keeps running.
		return nil
	}
	for _, write := range restorehold.Writes(&pod.Spec) {
		name, isClaim := strings.CutPrefix(write.Volume, restorehold.ClaimPrefix)
		claim, pv := &corev1.PersistentVolumeClaim{}, &corev1.PersistentVolume{}
		isLocal := isClaim && h.get(ctx, h.replaced, claimResource, claimPrefix+pod.Namespace+"/"+name, claim) &&
			h.get(ctx, h.replaced, volumeResource, volumePrefix+claim.Spec.VolumeName, pv) && podclass.IsLocal(pv, pod.Spec.NodeName)
		if !isLocal {
			volumes = append(volumes, write.Volume)
		}
	}
	return volumes
}

// keepAsStopping copies a pod from replaced, as if it had just been deleted. It needs its Node, or the garbage collector
// of pods would remove it while it runs.
func (h *podHolder) keepAsStopping(ctx context.Context, pod storedPod) error {
	if pod.DeletionTimestamp == nil {
		grace := max(1, ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds))
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = new(metav1.NewTime(h.now.Add(time.Duration(grace)*time.Second))), &grace
	}
	pod.Finalizers = nil // Their owners may be newer than the snapshot.
	metav1.SetMetaDataLabel(&pod.ObjectMeta, restorehold.StoppingLabel, "true")
	h.result.Writers = append(h.result.Writers, fmt.Sprintf("%s/%s on %s", pod.Namespace, pod.Name, pod.Spec.NodeName))
	return errors.Join(copyIfMissing(h.restored, h.replaced, nodePrefix+pod.Spec.NodeName), h.putObject(ctx, h.restored, podResource, pod.kv, pod.Pod))
}

// holdPod keeps a pod of the snapshot from starting. Only a pod without a node can have a scheduling gate.
func (h *podHolder) holdPod(ctx context.Context, pod storedPod) error {
	_, isMirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
	switch isBound := pod.Spec.NodeName != ""; {
	case restorehold.IsGated(pod.Pod), isMirror, pod.DeletionTimestamp != nil:
		return nil
	case isBound && awaitsCompletion(pod.Pod): // Its node knows that it has run, and another one would run it again.
		return nil
	case isBound && hasTemplate(pod.Pod): // Its replacement gets the gate.
		return deleteKey(h.restored, pod.kv.Key)
	case isBound && (metav1.GetControllerOf(pod) == nil || authorSetNodeName(pod.Pod)):
		unbindForSameNode(pod.Pod)
	case isBound:
		unbind(pod.Pod)
	}
	pod.Spec.SchedulingGates = append(pod.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: restorehold.Gate})
	metav1.SetMetaDataLabel(&pod.ObjectMeta, restorehold.Gate, "true")
	return h.putObject(ctx, h.restored, podResource, pod.kv, pod.Pod)
}

// authorSetNodeName reports whether a pod has bypassed the scheduler, whose bindings have no field manager.
func authorSetNodeName(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.ManagedFields, func(e metav1.ManagedFieldsEntry) bool {
		return e.FieldsV1 != nil && strings.Contains(e.FieldsV1.GetRawString(), `"f:nodeName"`)
	})
}

// unbindForSameNode makes a pod wait for the scheduler, which can only return it to its node. Its author may have chosen
// that node by name.
func unbindForSameNode(pod *corev1.Pod) {
	if pod.Spec.Affinity == nil {
		pod.Spec.Affinity = &corev1.Affinity{}
	}
	byName := corev1.NodeSelectorRequirement{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{pod.Spec.NodeName}}
	pod.Spec.Affinity.NodeAffinity = &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{byName}}},
	}}
	unbind(pod)
}

// unbind returns a pod to the state before it was scheduled.
func unbind(pod *corev1.Pod) {
	pod.Spec.NodeName, pod.Spec.EphemeralContainers = "", nil
	pod.Status = corev1.PodStatus{Phase: corev1.PodPending, QOSClass: pod.Status.QOSClass, ResourceClaimStatuses: pod.Status.ResourceClaimStatuses}
}
