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

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/disks"
)

// A cluster has the kinds of snapshots, and the controller that pairs a VolumeSnapshot with
// its VolumeSnapshotContent, from external-snapshotter. Here is what its csi-snapshotter
// does for a driver that somebody installs.

// snapshotGroup is the API group of VolumeSnapshots.
const snapshotGroup = "snapshot.storage.k8s.io"

var (
	snapshots       = schema.GroupVersionResource{Group: snapshotGroup, Version: "v1", Resource: "volumesnapshots"}
	contents        = schema.GroupVersionResource{Group: snapshotGroup, Version: "v1", Resource: "volumesnapshotcontents"}
	snapshotClasses = schema.GroupVersionResource{Group: snapshotGroup, Version: "v1", Resource: "volumesnapshotclasses"}
)

const (
	contentKey = "snapshot:"

	// snapshotNode has, on a VolumeSnapshotContent, the node that the snapshot is on.
	snapshotNode      = disks.Driver + "/node"
	beingCreated      = "snapshot.storage.kubernetes.io/volumesnapshot-being-created"
	beingDeleted      = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted"
	contentFinalizer  = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"
	defaultSnapshotIn = "snapshot.storage.kubernetes.io/is-default-class"
	// sourceRequest has, on a VolumeSnapshotContent, the bytes that the source's claim asked for, if its volume is larger.
	sourceRequest = disks.Driver + "/source-request"
	modeMayChange = "snapshot.storage.kubernetes.io/allow-volume-mode-change"
)

// content is what is read here of a VolumeSnapshotContent.
type content struct {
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

func readContent(u *unstructured.Unstructured) (*content, error) {
	c := &content{}
	if err := apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, c); err != nil {
		return nil, fmt.Errorf("read VolumeSnapshotContent %s: %w", u.GetName(), err)
	}
	return c, nil
}

// watchSnapshots waits until the cluster has the kinds of snapshots, which may never be, and
// then follows them.
func (c *controller) watchSnapshots(ctx context.Context) error {
	for {
		if _, err := c.dynamic.Resource(contents).List(ctx, metav1.ListOptions{Limit: 1}); err == nil && c.ensureSnapshotClass(ctx) == nil {
			break
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(30 * time.Second):
		}
	}
	informer := dynamicinformer.NewFilteredDynamicInformer(c.dynamic, contents, "", 0, cache.Indexers{}, nil).Informer()
	see := func(o any) {
		if u, ok := o.(*unstructured.Unstructured); ok {
			c.queue.Add(contentKey + u.GetName())
		}
	}
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: see, UpdateFunc: func(_, n any) { see(n) }, DeleteFunc: see}); err != nil {
		return fmt.Errorf("follow snapshots: %w", err)
	}
	informer.RunWithContext(ctx)
	return nil
}

// ensureSnapshotClass makes the class of snapshots on the hosts' own disks, unless there is one.
func (c *controller) ensureSnapshotClass(ctx context.Context) error {
	all, err := c.dynamic.Resource(snapshotClasses).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list classes of snapshots: %w", err)
	}
	for _, class := range all.Items {
		if driver, _, _ := unstructured.NestedString(class.Object, "driver"); driver == disks.Driver {
			return nil
		}
	}
	class := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": snapshotGroup + "/v1", "kind": "VolumeSnapshotClass",
		"metadata": map[string]any{"name": "local", "annotations": map[string]any{defaultSnapshotIn: "true"}},
		"driver":   disks.Driver, "deletionPolicy": "Delete",
	}}
	if _, err := c.dynamic.Resource(snapshotClasses).Create(ctx, class, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("make the class of snapshots: %w", err)
	}
	return nil
}

// contentStep is what to do about a snapshot.
type contentStep int

const (
	contentIdle   contentStep = iota
	contentTake               // have the node take it
	contentFind               // it is there, says a person: look
	contentDelete             // have the node delete it
	contentDrop               // nothing is left on the node, or nothing is to be deleted there
)

// decideContent returns the next step of a snapshot.
func decideContent(s *content) contentStep {
	_, asked := s.Annotations[beingCreated]
	_, due := s.Annotations[beingDeleted]
	if s.DeletionTimestamp != nil {
		unbound := s.Spec.Source.SnapshotHandle != "" && s.Spec.VolumeSnapshotRef.UID == ""
		switch {
		case asked && !s.Status.ReadyToUse && !unbound:
			return contentTake // until it is known what there is to delete
		case !due && !unbound:
			return contentIdle
		case s.Spec.DeletionPolicy == "Delete" && s.Status.SnapshotHandle != "":
			return contentDelete
		case slices.Contains(s.Finalizers, contentFinalizer):
			return contentDrop
		}
		return contentIdle
	}
	switch {
	case s.Status.ReadyToUse && !asked:
		return contentIdle
	case s.Spec.Source.VolumeHandle != "":
		return contentTake
	case s.Spec.Source.SnapshotHandle != "":
		return contentFind
	}
	return contentIdle
}

func (c *controller) reconcileSnapshot(ctx context.Context, name string) (time.Duration, error) {
	u, err := c.dynamic.Resource(contents).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		c.refusals.forget(name)
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read VolumeSnapshotContent %s: %w", name, err)
	}
	s, err := readContent(u)
	if err != nil || s.Spec.Driver != disks.Driver {
		return 0, err
	}
	switch decideContent(s) {
	case contentTake:
		if wait, hold, err := c.holdRefused(ctx, s); hold {
			return wait, err
		}
		return c.takeSnapshot(ctx, s)
	case contentFind:
		return c.findSnapshot(ctx, s)
	case contentDelete:
		return c.deleteSnapshot(ctx, s)
	case contentDrop:
		return 0, c.patchContent(ctx, s, "", map[string]any{"metadata": map[string]any{
			"resourceVersion": s.ResourceVersion,
			"finalizers":      slices.DeleteFunc(slices.Clone(s.Finalizers), func(f string) bool { return f == contentFinalizer }),
		}})
	case contentIdle:
	}
	return 0, nil
}

func (c *controller) patchContent(ctx context.Context, s *content, part string, patch map[string]any) error {
	body, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	var parts []string
	if part != "" {
		parts = []string{part}
	}
	if _, err := c.dynamic.Resource(contents).Patch(ctx, s.Name, types.MergePatchType, body, metav1.PatchOptions{}, parts...); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write VolumeSnapshotContent %s: %w", s.Name, err)
	}
	return nil
}

func annotate(kv map[string]any) map[string]any {
	return map[string]any{"metadata": map[string]any{"annotations": kv}}
}

// volumeOf finds the volume of ours with a handle.
func (c *controller) volumeOf(handle string) *corev1.PersistentVolume {
	_, name, _ := strings.Cut(handle, "/")
	// After a host was renamed, an object on the old node and one on the new node have the same handle.
	live := func(v *corev1.PersistentVolume) bool {
		if !isOurs(v) || v.Spec.CSI.VolumeHandle != handle {
			return false
		}
		_, err := c.nodes.Get(nodeOf(v))
		return err == nil
	}
	if v, err := c.volumes.Get(name); err == nil && live(v) {
		return v
	}
	all, err := c.volumes.List(everything)
	if err != nil {
		return nil
	}
	// Somebody made it by hand, under a name of his own.
	if i := slices.IndexFunc(all, live); i >= 0 {
		return all[i]
	}
	return nil
}

// requestOf returns the bytes that the claim of a volume asks for, or 0 if it has none.
func (c *controller) requestOf(v *corev1.PersistentVolume) int64 {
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

// takeSnapshot has the volume's node take a snapshot. The node is written down first: the
// snapshot may outlive its volume, and this process.
func (c *controller) takeSnapshot(ctx context.Context, s *content) (time.Duration, error) {
	node, notes := s.Annotations[snapshotNode], map[string]any{beingCreated: "yes"}
	if node == "" {
		v := c.volumeOf(s.Spec.Source.VolumeHandle)
		if v == nil {
			return later, c.snapshotFailed(ctx, s, fmt.Sprintf("volume %s is gone, or its node is", s.Spec.Source.VolumeHandle))
		}
		node = nodeOf(v)
		notes[snapshotNode] = node
		if requested := c.requestOf(v); requested > 0 && requested < v.Spec.Capacity.Storage().Value() {
			notes[sourceRequest] = strconv.FormatInt(requested, 10)
		}
	}
	if _, asked := s.Annotations[beingCreated]; !asked || s.Annotations[snapshotNode] == "" {
		if err := c.patchContent(ctx, s, "", annotate(notes)); err != nil {
			return 0, err
		}
	}
	parameters, err := c.snapshotParameters(ctx, s.Spec.VolumeSnapshotClassName)
	if err != nil {
		return 0, err
	}
	asking, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	answer := &csi.CreateSnapshotResponse{}
	err = c.disks.Call(asking, node, "CreateSnapshot", &csi.CreateSnapshotRequest{
		SourceVolumeId: s.Spec.Source.VolumeHandle, Name: "snapshot-" + string(s.Spec.VolumeSnapshotRef.UID), Parameters: parameters,
	}, answer)
	if err != nil {
		if failed := c.snapshotFailed(ctx, s, text(err)); failed != nil {
			return 0, failed
		}
		if !refused(err) {
			return 0, runtime.Silent(fmt.Errorf("snapshot %s on node %s: %w", s.Name, node, err))
		}
		c.refusals.note(s.Name, c.clock.Now())
		return retryInterval, c.patchContent(ctx, s, "", annotate(map[string]any{beingCreated: nil}))
	}
	if err := c.snapshotThere(ctx, s, answer.GetSnapshot()); err != nil {
		return 0, err
	}
	c.queue.AddAfter(nodeKey+node, settle)
	return 0, c.patchContent(ctx, s, "", annotate(map[string]any{beingCreated: nil}))
}

// snapshotParameters are those of a class that are for the driver.
func (c *controller) snapshotParameters(ctx context.Context, class string) (map[string]string, error) {
	if class == "" {
		return nil, nil
	}
	u, err := c.dynamic.Resource(snapshotClasses).Get(ctx, class, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil // it was there when the snapshot was asked for
	}
	if err != nil {
		return nil, fmt.Errorf("read VolumeSnapshotClass %s: %w", class, err)
	}
	all, _, err := unstructured.NestedStringMap(u.Object, "parameters")
	for k := range all {
		if strings.HasPrefix(k, ownParameters) {
			delete(all, k)
		}
	}
	return all, err
}

func (c *controller) snapshotThere(ctx context.Context, s *content, is *csi.Snapshot) error {
	at := c.clock.Now()
	if is.GetCreationTime() != nil {
		at = is.GetCreationTime().AsTime()
	}
	return c.patchContent(ctx, s, "status", map[string]any{"status": map[string]any{
		"snapshotHandle": is.GetSnapshotId(), "readyToUse": is.GetReadyToUse(), "creationTime": at.UnixNano(), "restoreSize": is.GetSizeBytes(), "error": nil,
	}})
}

// snapshotFailed writes why there is no snapshot, once.
func (c *controller) snapshotFailed(ctx context.Context, s *content, why string) error {
	if s.Status.Error.Message == why {
		return nil
	}
	return c.patchContent(ctx, s, "status", map[string]any{"status": map[string]any{
		"readyToUse": false, "error": map[string]any{"message": why, "time": c.clock.Now().UTC().Format(time.RFC3339)},
	}})
}

// findSnapshot looks for a snapshot that a person says is there.
func (c *controller) findSnapshot(ctx context.Context, s *content) (time.Duration, error) {
	node := s.Annotations[snapshotNode]
	if node == "" {
		return later, c.snapshotFailed(ctx, s, "name the node that it is on by the annotation "+snapshotNode)
	}
	asking, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	answer := &csi.ListSnapshotsResponse{}
	if err := c.disks.Call(asking, node, "ListSnapshots", &csi.ListSnapshotsRequest{SnapshotId: s.Spec.Source.SnapshotHandle}, answer); err != nil {
		return later, c.snapshotFailed(ctx, s, text(err))
	}
	if len(answer.GetEntries()) == 0 {
		return later, c.snapshotFailed(ctx, s, fmt.Sprintf("node %s has no snapshot %s", node, s.Spec.Source.SnapshotHandle))
	}
	return 0, c.snapshotThere(ctx, s, answer.GetEntries()[0].GetSnapshot())
}

// deleteSnapshot has the node delete a snapshot; one whose node is gone is forgotten.
func (c *controller) deleteSnapshot(ctx context.Context, s *content) (time.Duration, error) {
	node := s.Annotations[snapshotNode]
	_, err := c.nodes.Get(node)
	if err == nil {
		asking, cancel := context.WithTimeout(ctx, answerIn)
		defer cancel()
		err = c.disks.Call(asking, node, "DeleteSnapshot", &csi.DeleteSnapshotRequest{SnapshotId: s.Status.SnapshotHandle}, &csi.DeleteSnapshotResponse{})
		if err != nil && status.Code(err) != codes.NotFound {
			if failed := c.snapshotFailed(ctx, s, text(err)); failed != nil {
				return 0, failed
			}
			return 0, runtime.Silent(fmt.Errorf("delete snapshot %s on node %s: %w", s.Status.SnapshotHandle, node, err))
		}
		c.queue.AddAfter(nodeKey+node, settle)
	} else if !apierrors.IsNotFound(err) {
		return 0, err
	}
	return 0, c.patchContent(ctx, s, "status", map[string]any{"status": map[string]any{
		"snapshotHandle": nil, "readyToUse": nil, "creationTime": nil, "restoreSize": nil,
	}})
}

// snapshot finds the snapshot that a claim's volume is to be a copy of.
func (c *controller) snapshot(ctx context.Context, claim *corev1.PersistentVolumeClaim, name string) (*origin, error) {
	if c.dynamic == nil {
		return nil, missing("the snapshot %s cannot be read", name)
	}
	u, err := c.dynamic.Resource(snapshots).Namespace(claim.Namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, missing("the snapshot %s, which is to be copied, does not exist", name)
	}
	if err != nil {
		return nil, fmt.Errorf("read VolumeSnapshot %s: %w", name, err)
	}
	uid := u.GetUID()
	bound, _, _ := unstructured.NestedString(u.Object, "status", "boundVolumeSnapshotContentName")
	if u.GetDeletionTimestamp() != nil || bound == "" {
		return nil, missing("the snapshot %s, which is to be copied, is not there yet, or is being deleted", name)
	}
	if u, err = c.dynamic.Resource(contents).Get(ctx, bound, metav1.GetOptions{}); err != nil {
		if apierrors.IsNotFound(err) {
			return nil, missing("the content %s of snapshot %s does not exist", bound, name)
		}
		return nil, fmt.Errorf("read VolumeSnapshotContent %s: %w", bound, err)
	}
	s, err := readContent(u)
	if err != nil {
		return nil, err
	}
	ref := s.Spec.VolumeSnapshotRef
	switch {
	case ref.Namespace != claim.Namespace || ref.Name != name || uid != "" && ref.UID != uid:
		return nil, missing("the content %s belongs to another snapshot than %s", bound, name)
	case s.Spec.Driver != disks.Driver:
		return nil, missing("the snapshot %s is one of %s, and the claim's class of %s", name, s.Spec.Driver, disks.Driver)
	case !s.Status.ReadyToUse || s.Status.SnapshotHandle == "":
		return nil, missing("the snapshot %s is not ready: %s", name, cmp.Or(s.Status.Error.Message, "it is being taken"))
	}
	o := &origin{node: s.Annotations[snapshotNode], snapshot: s.Status.SnapshotHandle, size: s.Status.RestoreSize}
	o.requested, _ = strconv.ParseInt(s.Annotations[sourceRequest], 10, 64) // 0 without the annotation
	mode := s.Spec.SourceVolumeMode
	if mode == nil || s.Annotations[modeMayChange] == "true" {
		mode = claim.Spec.VolumeMode
	}
	return o, o.fits(claim, mode)
}
