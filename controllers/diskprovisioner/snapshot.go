package diskprovisioner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// The snapshot CRDs, and the controller that binds a VolumeSnapshot to its VolumeSnapshotContent, come from
// external-snapshotter. This file takes the place of its csi-snapshotter sidecar.

// snapshotGroup is the API group of VolumeSnapshots.
const snapshotGroup = "snapshot.storage.k8s.io"

var (
	snapshotsGVR        = schema.GroupVersionResource{Group: snapshotGroup, Version: "v1", Resource: "volumesnapshots"}
	snapshotContentsGVR = schema.GroupVersionResource{Group: snapshotGroup, Version: "v1", Resource: "volumesnapshotcontents"}
	snapshotClassesGVR  = schema.GroupVersionResource{Group: snapshotGroup, Version: "v1", Resource: "volumesnapshotclasses"}
)

const (
	contentKeyPrefix = "snapshot:"

	// snapshotNodeAnnotation is the VolumeSnapshotContent annotation that names the snapshot's node.
	snapshotNodeAnnotation  = disks.Driver + "/node"
	beingCreatedAnnotation  = "snapshot.storage.kubernetes.io/volumesnapshot-being-created"
	beingDeletedAnnotation  = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted"
	contentFinalizer        = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"
	defaultSnapshotClassKey = "snapshot.storage.kubernetes.io/is-default-class"
	// sourceRequestBytesAnnotation is the VolumeSnapshotContent annotation with the source PVC's request in bytes. It is set if the
	// volume is larger than that request.
	sourceRequestBytesAnnotation = disks.Driver + "/source-request"
	allowModeChangeKey           = "snapshot.storage.kubernetes.io/allow-volume-mode-change"
)

// snapshotContent holds the fields of a VolumeSnapshotContent that this controller reads.
type snapshotContent struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Driver                  string                       `json:"driver"`
		DeletionPolicy          string                       `json:"deletionPolicy"`
		SourceVolumeMode        *corev1.PersistentVolumeMode `json:"sourceVolumeMode"`
		VolumeSnapshotClassName string                       `json:"volumeSnapshotClassName"`
		VolumeSnapshotRef       corev1.ObjectReference       `json:"volumeSnapshotRef"`
		Source                  struct {
			VolumeHandle   string `json:"volumeHandle"`
			SnapshotHandle string `json:"snapshotHandle"`
		} `json:"source"`
	} `json:"spec"`
	Status struct {
		SnapshotHandle string `json:"snapshotHandle"`
		ReadyToUse     bool   `json:"readyToUse"`
		RestoreSize    int64  `json:"restoreSize"`
		Error          struct {
			Message string `json:"message"`
		} `json:"error"`
	} `json:"status"`
}

func parseSnapshotContent(u *unstructured.Unstructured) (*snapshotContent, error) {
	c := &snapshotContent{}
	if err := apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, c); err != nil {
		return nil, fmt.Errorf("read VolumeSnapshotContent %s: %w", u.GetName(), err)
	}
	if c.Spec.Driver == driverAt(cephLocation) {
		metav1.SetMetaDataAnnotation(&c.ObjectMeta, snapshotNodeAnnotation, cephLocation)
	}
	return c, nil
}

// watchSnapshots waits until the snapshot CRDs are installed, which may never happen, and then watches
// VolumeSnapshotContents.
func (c *controller) watchSnapshots(ctx context.Context) error {
	isReady := func() bool {
		_, err := c.dynamic.Resource(snapshotContentsGVR).List(ctx, metav1.ListOptions{Limit: 1})
		return err == nil && c.ensureSnapshotClass(ctx, disks.Driver, "local") == nil
	}
	if !delay.Until(ctx, 30*time.Second, isReady) {
		return nil
	}
	informer := dynamicinformer.NewFilteredDynamicInformer(c.dynamic, snapshotContentsGVR, "", 0, cache.Indexers{}, nil).Informer()
	enqueue := func(o any) {
		if u, ok := o.(*unstructured.Unstructured); ok {
			c.queue.Add(contentKeyPrefix + u.GetName())
		}
	}
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: enqueue, UpdateFunc: func(_, n any) { enqueue(n) }, DeleteFunc: enqueue}); err != nil {
		return fmt.Errorf("watch VolumeSnapshotContents: %w", err)
	}
	informer.RunWithContext(ctx)
	return nil
}

// ensureSnapshotClass creates a VolumeSnapshotClass for a driver if there is none.
func (c *controller) ensureSnapshotClass(ctx context.Context, driver, name string) error {
	all, err := c.dynamic.Resource(snapshotClassesGVR).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list VolumeSnapshotClasses: %w", err)
	}
	for _, class := range all.Items {
		if own, _, _ := unstructured.NestedString(class.Object, "driver"); own == driver {
			return nil
		}
	}
	class := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": snapshotGroup + "/v1", "kind": "VolumeSnapshotClass",
		"metadata": map[string]any{"name": name, "annotations": map[string]any{defaultSnapshotClassKey: "true"}},
		"driver":   driver, "deletionPolicy": "Delete",
	}}
	if _, err := c.dynamic.Resource(snapshotClassesGVR).Create(ctx, class, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create the VolumeSnapshotClass: %w", err)
	}
	return nil
}

// snapshotAction is what to do about a snapshot.
type snapshotAction int

const (
	snapshotActionNone               snapshotAction = iota
	snapshotActionCreate                            // ask the node to take the snapshot
	snapshotActionFindPreProvisioned                // look up a pre-provisioned snapshot on its node
	snapshotActionDelete                            // ask the node to delete the snapshot
	snapshotActionRemoveFinalizer                   // the snapshot is deleted or retained on the node
)

// decideSnapshotAction returns the next step of a snapshot.
func decideSnapshotAction(s *snapshotContent) snapshotAction {
	_, creating := s.Annotations[beingCreatedAnnotation]
	_, deleting := s.Annotations[beingDeletedAnnotation]
	if s.DeletionTimestamp != nil {
		unbound := s.Spec.Source.SnapshotHandle != "" && s.Spec.VolumeSnapshotRef.UID == ""
		switch {
		case creating && !s.Status.ReadyToUse && !unbound:
			return snapshotActionCreate // finish the creation first, to learn what has to be deleted
		case !deleting && !unbound:
			return snapshotActionNone
		case s.Spec.DeletionPolicy == "Delete" && s.Status.SnapshotHandle != "":
			return snapshotActionDelete
		case slices.Contains(s.Finalizers, contentFinalizer):
			return snapshotActionRemoveFinalizer
		}
		return snapshotActionNone
	}
	switch {
	case s.Status.ReadyToUse && !creating:
		return snapshotActionNone
	case s.Spec.Source.VolumeHandle != "":
		return snapshotActionCreate
	case s.Spec.Source.SnapshotHandle != "":
		return snapshotActionFindPreProvisioned
	}
	return snapshotActionNone
}

func (c *controller) reconcileSnapshot(ctx context.Context, name string) (time.Duration, error) {
	u, err := c.dynamic.Resource(snapshotContentsGVR).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		c.snapshotRefusals.forget(name)
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read VolumeSnapshotContent %s: %w", name, err)
	}
	s, err := parseSnapshotContent(u)
	if err != nil || !isOwnDriver(s.Spec.Driver) {
		return 0, err
	}
	switch decideSnapshotAction(s) {
	case snapshotActionCreate:
		if wait, hold, err := c.refusedSnapshotBackoff(ctx, s); hold {
			return wait, err
		}
		return c.takeSnapshot(ctx, s)
	case snapshotActionFindPreProvisioned:
		return c.findSnapshot(ctx, s)
	case snapshotActionDelete:
		return c.deleteSnapshot(ctx, s)
	case snapshotActionRemoveFinalizer:
		return 0, c.patchSnapshotContent(ctx, s, "", map[string]any{"metadata": map[string]any{
			"resourceVersion": s.ResourceVersion,
			"finalizers":      slices.DeleteFunc(slices.Clone(s.Finalizers), func(f string) bool { return f == contentFinalizer }),
		}})
	case snapshotActionNone:
	}
	return 0, nil
}

func (c *controller) patchSnapshotContent(ctx context.Context, s *snapshotContent, subresource string, patch map[string]any) error {
	body, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	var subresources []string
	if subresource != "" {
		subresources = []string{subresource}
	}
	if _, err := c.dynamic.Resource(snapshotContentsGVR).Patch(ctx, s.Name, types.MergePatchType, body, metav1.PatchOptions{}, subresources...); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write VolumeSnapshotContent %s: %w", s.Name, err)
	}
	return nil
}

func annotationsPatch(kv map[string]any) map[string]any {
	return map[string]any{"metadata": map[string]any{"annotations": kv}}
}

// pvByHandle returns this driver's PV with the given handle, or nil.
func (c *controller) pvByHandle(handle string) *corev1.PersistentVolume {
	_, name, _ := strings.Cut(handle, "/")
	// After a host was renamed, an object on the old node and one on the new node have the same handle.
	live := func(v *corev1.PersistentVolume) bool {
		if !isOwnVolume(v) || v.Spec.CSI.VolumeHandle != handle {
			return false
		}
		_, err := c.nodeAt(nodeNameForPV(v))
		return err == nil
	}
	if v, err := c.volumes.Get(name); err == nil && live(v) {
		return v
	}
	all, err := c.volumes.List(everything)
	if err != nil {
		return nil
	}
	// A manually created PV can have any name.
	if i := slices.IndexFunc(all, live); i >= 0 {
		return all[i]
	}
	return nil
}

// claimRequestBytes returns the bytes that the claim of a volume asks for, or 0 if it has none.
func (c *controller) claimRequestBytes(v *corev1.PersistentVolume) int64 {
	ref := v.Spec.ClaimRef
	if ref == nil {
		return 0
	}
	claim, err := c.claims.PersistentVolumeClaims(ref.Namespace).Get(ref.Name)
	if err != nil || claim.UID != ref.UID {
		return 0
	}
	return claim.Spec.Resources.Requests.Storage().Value()
}

// takeSnapshot asks the volume's node to take a snapshot. It records the node first, because the snapshot may outlive
// its volume and this process.
func (c *controller) takeSnapshot(ctx context.Context, s *snapshotContent) (time.Duration, error) {
	node, annotations := s.Annotations[snapshotNodeAnnotation], map[string]any{beingCreatedAnnotation: "yes"}
	if node == "" {
		v := c.pvByHandle(s.Spec.Source.VolumeHandle)
		if v == nil {
			return recheckInterval, c.markSnapshotFailed(ctx, s, fmt.Sprintf("volume %s or its node no longer exists", s.Spec.Source.VolumeHandle))
		}
		node = nodeNameForPV(v)
		annotations[snapshotNodeAnnotation] = node
		if requested := c.claimRequestBytes(v); requested > 0 && requested < v.Spec.Capacity.Storage().Value() {
			annotations[sourceRequestBytesAnnotation] = strconv.FormatInt(requested, 10)
		}
	}
	if _, creating := s.Annotations[beingCreatedAnnotation]; !creating || s.Annotations[snapshotNodeAnnotation] == "" {
		if err := c.patchSnapshotContent(ctx, s, "", annotationsPatch(annotations)); err != nil {
			return 0, err
		}
	}
	parameters, err := c.snapshotParameters(ctx, s.Spec.VolumeSnapshotClassName)
	if err != nil {
		return 0, err
	}
	callCtx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	response := &csi.CreateSnapshotResponse{}
	err = c.nodeClient.Call(callCtx, node, "CreateSnapshot", &csi.CreateSnapshotRequest{
		SourceVolumeId: s.Spec.Source.VolumeHandle, Name: "snapshot-" + string(s.Spec.VolumeSnapshotRef.UID), Parameters: parameters,
	}, response)
	if err != nil {
		if failed := c.markSnapshotFailed(ctx, s, errorMessage(err)); failed != nil {
			return 0, failed
		}
		if !isDriverRefusal(err) {
			return 0, runtime.Silent(fmt.Errorf("snapshot %s on node %s: %w", s.Name, node, err))
		}
		c.snapshotRefusals.recordRefusal(s.Name, c.clock.Now())
		return retryInterval, c.patchSnapshotContent(ctx, s, "", annotationsPatch(map[string]any{beingCreatedAnnotation: nil}))
	}
	if err := c.markSnapshotCreated(ctx, s, response.GetSnapshot()); err != nil {
		return 0, err
	}
	c.queue.AddAfter(nodeKeyPrefix+node, poolRefreshDebounce)
	return 0, c.patchSnapshotContent(ctx, s, "", annotationsPatch(map[string]any{beingCreatedAnnotation: nil}))
}

// snapshotParameters returns the parameters of a VolumeSnapshotClass that are passed to the driver.
func (c *controller) snapshotParameters(ctx context.Context, class string) (map[string]string, error) {
	if class == "" {
		return nil, nil
	}
	u, err := c.dynamic.Resource(snapshotClassesGVR).Get(ctx, class, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil // the class was deleted after the snapshot was requested
	}
	if err != nil {
		return nil, fmt.Errorf("read VolumeSnapshotClass %s: %w", class, err)
	}
	all, _, err := unstructured.NestedStringMap(u.Object, "parameters")
	for k := range all {
		if strings.HasPrefix(k, reservedParameterPrefix) {
			delete(all, k)
		}
	}
	return all, err
}

func (c *controller) markSnapshotCreated(ctx context.Context, s *snapshotContent, created *csi.Snapshot) error {
	at := c.clock.Now()
	if created.GetCreationTime() != nil {
		at = created.GetCreationTime().AsTime()
	}
	return c.patchSnapshotContent(ctx, s, "status", map[string]any{"status": map[string]any{
		"snapshotHandle": created.GetSnapshotId(), "readyToUse": created.GetReadyToUse(), "creationTime": at.UnixNano(), "restoreSize": created.GetSizeBytes(), "error": nil,
	}})
}

// markSnapshotFailed writes the error to the status, unless the status already has it.
func (c *controller) markSnapshotFailed(ctx context.Context, s *snapshotContent, why string) error {
	if s.Status.Error.Message == why {
		return nil
	}
	return c.patchSnapshotContent(ctx, s, "status", map[string]any{"status": map[string]any{
		"readyToUse": false, "error": map[string]any{"message": why, "time": c.clock.Now().UTC().Format(time.RFC3339)},
	}})
}

// findSnapshot looks up a pre-provisioned snapshot on its node.
func (c *controller) findSnapshot(ctx context.Context, s *snapshotContent) (time.Duration, error) {
	node := s.Annotations[snapshotNodeAnnotation]
	if node == "" {
		return recheckInterval, c.markSnapshotFailed(ctx, s, "set the snapshot's node in the annotation "+snapshotNodeAnnotation)
	}
	callCtx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	response := &csi.ListSnapshotsResponse{}
	if err := c.nodeClient.Call(callCtx, node, "ListSnapshots", &csi.ListSnapshotsRequest{SnapshotId: s.Spec.Source.SnapshotHandle}, response); err != nil {
		return recheckInterval, c.markSnapshotFailed(ctx, s, errorMessage(err))
	}
	if len(response.GetEntries()) == 0 {
		return recheckInterval, c.markSnapshotFailed(ctx, s, fmt.Sprintf("%s has no snapshot %s", describeLocation(node), s.Spec.Source.SnapshotHandle))
	}
	return 0, c.markSnapshotCreated(ctx, s, response.GetEntries()[0].GetSnapshot())
}

// deleteSnapshot asks the node to delete a snapshot. If the node no longer exists, it only clears the status.
func (c *controller) deleteSnapshot(ctx context.Context, s *snapshotContent) (time.Duration, error) {
	node := s.Annotations[snapshotNodeAnnotation]
	_, err := c.nodeAt(node)
	if err == nil {
		callCtx, cancel := context.WithTimeout(c.withSnapshotDeletionCheck(ctx, s.Name), nodeRequestTimeout)
		defer cancel()
		err = c.nodeClient.Call(callCtx, node, "DeleteSnapshot", &csi.DeleteSnapshotRequest{SnapshotId: s.Status.SnapshotHandle}, &csi.DeleteSnapshotResponse{})
		if err != nil && status.Code(err) != codes.NotFound {
			if failed := c.markSnapshotFailed(ctx, s, errorMessage(err)); failed != nil {
				return 0, failed
			}
			return 0, runtime.Silent(fmt.Errorf("delete snapshot %s on node %s: %w", s.Status.SnapshotHandle, node, err))
		}
		c.queue.AddAfter(nodeKeyPrefix+node, poolRefreshDebounce)
	} else if !apierrors.IsNotFound(err) {
		return 0, err
	}
	return 0, c.patchSnapshotContent(ctx, s, "status", map[string]any{"status": map[string]any{
		"snapshotHandle": nil, "readyToUse": nil, "creationTime": nil, "restoreSize": nil,
	}})
}

// snapshotSource resolves the VolumeSnapshot from which a PVC is restored.
func (c *controller) snapshotSource(ctx context.Context, claim *corev1.PersistentVolumeClaim, name, driver string) (*dataSource, error) {
	if c.dynamic == nil {
		return nil, sourceErrorf("the snapshot %s cannot be read", name)
	}
	u, err := c.dynamic.Resource(snapshotsGVR).Namespace(claim.Namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, sourceErrorf("the source VolumeSnapshot %s does not exist", name)
	}
	if err != nil {
		return nil, fmt.Errorf("read VolumeSnapshot %s: %w", name, err)
	}
	uid := u.GetUID()
	bound, _, _ := unstructured.NestedString(u.Object, "status", "boundVolumeSnapshotContentName")
	if u.GetDeletionTimestamp() != nil || bound == "" {
		return nil, sourceErrorf("the source VolumeSnapshot %s is not bound yet or is being deleted", name)
	}
	if u, err = c.dynamic.Resource(snapshotContentsGVR).Get(ctx, bound, metav1.GetOptions{}); err != nil {
		if apierrors.IsNotFound(err) {
			return nil, sourceErrorf("the VolumeSnapshotContent %s of snapshot %s does not exist", bound, name)
		}
		return nil, fmt.Errorf("read VolumeSnapshotContent %s: %w", bound, err)
	}
	s, err := parseSnapshotContent(u)
	if err != nil {
		return nil, err
	}
	ref := s.Spec.VolumeSnapshotRef
	switch {
	case ref.Namespace != claim.Namespace || ref.Name != name || uid != "" && ref.UID != uid:
		return nil, sourceErrorf("the VolumeSnapshotContent %s is not bound to snapshot %s", bound, name)
	case s.Spec.Driver != driver:
		return nil, sourceErrorf("the snapshot %s belongs to driver %s, but the PVC's StorageClass uses %s", name, s.Spec.Driver, driver)
	case !s.Status.ReadyToUse || s.Status.SnapshotHandle == "":
		return nil, sourceErrorf("the snapshot %s is not ready: %s", name, cmp.Or(s.Status.Error.Message, "it is being taken"))
	}
	o := &dataSource{node: s.Annotations[snapshotNodeAnnotation], snapshotHandle: s.Status.SnapshotHandle, size: s.Status.RestoreSize}
	o.requestedBytes, _ = strconv.ParseInt(s.Annotations[sourceRequestBytesAnnotation], 10, 64) // 0 without the annotation
	mode := s.Spec.SourceVolumeMode
	if mode == nil || s.Annotations[allowModeChangeKey] == "true" {
		mode = claim.Spec.VolumeMode
	}
	return o, o.checkCompatible(claim, mode)
}
