package restorestate

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	storagevolume "k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/store"
)

// hostPrefixes begin the keys that describe hosts. A Machine would give a new host of the same name the old host's BMC.
var hostPrefixes = []string{
	nodePrefix, attachmentPrefix, "/registry/csinodes/", "/registry/csistoragecapacities/", "/registry/leases/kube-node-lease/",
	"/registry/masterleases/", "/tripod/upkeep/", "/tripod/fencing/leases/", "/registry/tripod.dev/machines/",
}

const volumeSnapshotPrefix = "/registry/snapshot.storage.k8s.io/volumesnapshots/"

// SiteVolumes says what happens to the PVCs, which it names as NAMESPACE/NAME.
type SiteVolumes struct {
	Filled []string
	// Resumed PVCs were waiting for the data of an earlier set, whose ID follows the name.
	Resumed []string
	// Empty PVCs were excluded from the backup. Pending ones should have been in it.
	Empty, Pending []string
	// External PVCs keep their PVs, whose volumes were not on the old hosts.
	External []string
	// CephIsLost means that Ceph ran on the old hosts. Its PVCs wait for a new Ceph cluster.
	CephIsLost bool
}

// ReplaceHosts edits the snapshot of a backup set for a site whose hosts are all new. It removes the Nodes with their pods
// and volumes, and makes the PVCs wait for the set's data. It must run before PreventReruns, which holds back the
// pods that it unbinds. After an error, the state must not be used.
func ReplaceHosts(ctx context.Context, s *store.Store, set sitebackup.Set, keys Keyring) (SiteVolumes, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	a := &siteAmender{storageCodec: &storageCodec{encryptionConfig: keys.Active.Path}, state: s, set: set, removedVolumes: map[string]bool{}}
	err := errors.Join(
		a.forgetOwnCeph(ctx, keys),
		forEachKey(s, podPrefix, func(kv *mvccpb.KeyValue) error { return a.amendPod(ctx, kv) }),
		forEachKey(s, "/registry/resourceclaims/", func(kv *mvccpb.KeyValue) error { return a.deallocateDevices(ctx, kv) }),
		forEachKey(s, volumePrefix, func(kv *mvccpb.KeyValue) error { return a.removeLocalVolume(ctx, kv) }),
		forEachKey(s, snapshotContentPrefix, func(kv *mvccpb.KeyValue) error { return a.removeLocalSnapshot(ctx, kv) }),
		forEachKey(s, claimPrefix, func(kv *mvccpb.KeyValue) error { return a.amendClaim(ctx, kv) }))
	for _, prefix := range hostPrefixes {
		err = errors.Join(err, forEachKey(s, prefix, func(kv *mvccpb.KeyValue) error { return deleteKey(s, kv.Key) }))
	}
	return a.volumes, err
}

// siteAmender is one run of ReplaceHosts.
type siteAmender struct {
	*storageCodec
	state          *store.Store
	set            sitebackup.Set
	removedVolumes map[string]bool
	volumes        SiteVolumes
}

// amendPod keeps a finished pod, because its Job may not have counted it yet.
func (a *siteAmender) amendPod(ctx context.Context, kv *mvccpb.KeyValue) error {
	pod := &corev1.Pod{}
	if err := a.decode(ctx, podResource, kv, pod); err != nil || pod.Spec.NodeName == "" || podFinished(pod) {
		return err
	}
	if _, isMirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; isMirror || pod.DeletionTimestamp != nil || metav1.GetControllerOf(pod) != nil {
		return deleteKey(a.state, kv.Key)
	}
	unbind(pod)
	return a.putObject(ctx, a.state, podResource, kv, pod)
}

func (a *siteAmender) deallocateDevices(ctx context.Context, kv *mvccpb.KeyValue) error {
	claim, resource := &resourcev1.ResourceClaim{}, resourcev1.Resource("resourceclaims")
	if err := a.decode(ctx, resource, kv, claim); err != nil || claim.Status.Allocation == nil {
		return err
	}
	claim.Status = resourcev1.ResourceClaimStatus{}
	return a.putObject(ctx, a.state, resource, kv, claim)
}

func (a *siteAmender) removeLocalVolume(ctx context.Context, kv *mvccpb.KeyValue) error {
	pv := &corev1.PersistentVolume{}
	if err := a.decode(ctx, volumeResource, kv, pv); err != nil || pv.Spec.CSI == nil || !a.isLost(pv.Spec.CSI.Driver) {
		return err
	}
	a.removedVolumes[pv.Name] = true
	return deleteKey(a.state, kv.Key)
}

// removeLocalSnapshot also removes the VolumeSnapshot, which would otherwise appear to be ready for use.
func (a *siteAmender) removeLocalSnapshot(ctx context.Context, kv *mvccpb.KeyValue) error {
	content := &unstructured.Unstructured{}
	if err := a.decode(ctx, schema.GroupResource{Group: "snapshot.storage.k8s.io", Resource: "volumesnapshotcontents"}, kv, content); err != nil {
		return err
	}
	if driver, _, _ := unstructured.NestedString(content.Object, "spec", "driver"); !a.isLost(driver) {
		return nil
	}
	ref, _, _ := unstructured.NestedStringMap(content.Object, "spec", "volumeSnapshotRef")
	key, snapshot := volumeSnapshotPrefix+ref["namespace"]+"/"+ref["name"], &unstructured.Unstructured{}
	resource := schema.GroupResource{Group: "snapshot.storage.k8s.io", Resource: "volumesnapshots"}
	if a.get(ctx, a.state, resource, key, snapshot) && (ref["uid"] == "" || ref["uid"] == string(snapshot.GetUID())) {
		if err := deleteKey(a.state, []byte(key)); err != nil {
			return err
		}
	}
	return deleteKey(a.state, kv.Key)
}

func (a *siteAmender) amendClaim(ctx context.Context, kv *mvccpb.KeyValue) error {
	claim := &corev1.PersistentVolumeClaim{}
	if err := a.decode(ctx, claimResource, kv, claim); err != nil {
		return err
	}
	name := sitebackup.Claim{Namespace: claim.Namespace, Name: claim.Name}
	source, owner := restoreclaim.VolumeOf(a.set, string(claim.UID)), metav1.GetControllerOf(claim)
	switch {
	case claim.Spec.VolumeName != "" && !a.removedVolumes[claim.Spec.VolumeName]:
		a.volumes.External = append(a.volumes.External, name.Key())
		return nil
	case claim.DeletionTimestamp != nil, owner != nil && owner.Kind == "Pod" && !hasKey(a.state, podPrefix+claim.Namespace+"/"+owner.Name):
		return deleteKey(a.state, kv.Key)
	case source.Outcome == sitebackup.Saved:
		r := sitebackup.Restore{Claim: name, Token: strings.ToLower(rand.Text()), Set: a.set.ID, Source: source, Phase: sitebackup.PhaseWaiting}
		if err := a.recordRestore(r); err != nil {
			return err
		}
		restoreclaim.SetSource(claim, r.Token, "")
		a.volumes.Filled = append(a.volumes.Filled, name.Key())
	case claim.Spec.VolumeName == "": // If it was being restored, its record is in the snapshot.
		delete(claim.Annotations, storagevolume.AnnSelectedNode)
		a.listUnfinishedRestore(name, restoreclaim.Token(claim))
	case source.Outcome == sitebackup.Excluded:
		restoreclaim.Unbind(claim)
		claim.Spec.DataSource, claim.Spec.DataSourceRef = nil, nil // It could wait forever for a source that is gone.
		a.volumes.Empty = append(a.volumes.Empty, name.Key())
	default:
		restoreclaim.SetSource(claim, restoreclaim.MissingData, "")
		a.volumes.Pending = append(a.volumes.Pending, name.Key())
	}
	// The PVC keeps its UID, so its new volume would otherwise have the name of the old one, which a reused disk still holds.
	metav1.SetMetaDataAnnotation(&claim.ObjectMeta, restoreclaim.AttemptAnnotation, strconv.FormatInt(time.Now().Unix(), 10))
	return a.putObject(ctx, a.state, claimResource, kv, claim)
}

// recordRestore stores a restore, and the backup status of its PVC. The snapshot's own status is older than the set.
func (a *siteAmender) recordRestore(r sitebackup.Restore) error {
	restore, err := json.Marshal(r)
	if err != nil {
		return err
	}
	status, err := json.Marshal(sitebackup.VolumeStatus{
		Claim: r.Claim, UID: r.Source.UID, Outcome: sitebackup.Saved, Method: r.Source.Method, LastGoodSet: a.set.ID, LastGood: a.set.Started,
	})
	if err != nil {
		return err
	}
	if err := put(a.state, []byte(sitebackup.RestoresPrefix+r.Key()), restore); err != nil {
		return err
	}
	return put(a.state, []byte(sitebackup.VolumesPrefix+r.Key()), status)
}

// listUnfinishedRestore reports an unbound PVC that was waiting for a restore. token is empty if it was not.
func (a *siteAmender) listUnfinishedRestore(name sitebackup.Claim, token string) {
	if token == "" {
		return
	}
	var r sitebackup.Restore
	kv := getKey(a.state, sitebackup.RestoresPrefix+name.Key())
	if kv == nil || json.Unmarshal(kv.Value, &r) != nil || r.Token != token {
		a.volumes.Pending = append(a.volumes.Pending, name.Key())
		return
	}
	a.volumes.Resumed = append(a.volumes.Resumed, name.Key()+" from set "+r.Set)
}
