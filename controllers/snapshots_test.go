package controllers

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func snapshotResource(resource string) schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "snapshot.storage.k8s.io", Version: "v1", Resource: resource}
}

func snapshotObject(kind, namespace, name string, rest map[string]any) *unstructured.Unstructured {
	u := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "snapshot.storage.k8s.io/v1", "kind": kind, "metadata": map[string]any{"name": name}}}
	if namespace != "" {
		u.SetNamespace(namespace)
	}
	for k, v := range rest {
		u.Object[k] = v
	}
	return u
}

// A snapshot is taken on its volume's node. Restores and clones are created there too, whichever node the scheduler
// selected.
func TestSnapshotAndClone_StayOnSourceNode(t *testing.T) {
	t.Parallel()
	custom := fake.NewSimpleDynamicClientWithCustomListKinds(apiruntime.NewScheme(), map[schema.GroupVersionResource]string{
		snapshotResource("volumesnapshots"): "VolumeSnapshotList", snapshotResource("volumesnapshotcontents"): "VolumeSnapshotContentList",
		snapshotResource("volumesnapshotclasses"): "VolumeSnapshotClassList",
	})
	s := newDiskClusterWith(t, newFakeNodes(map[string]int64{"a": 10 * gib, "b": 50 * gib}), custom)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	v := s.waitBound("data")
	contents := custom.Resource(snapshotResource("volumesnapshotcontents"))
	read := func() *unstructured.Unstructured {
		t.Helper()
		u, err := contents.Get(t.Context(), "content", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	runtimetest.Eventually(t, func() string {
		_, err := custom.Resource(snapshotResource("volumesnapshotclasses")).Get(t.Context(), "local", metav1.GetOptions{})
		if err != nil || runtimetest.Watching(custom.Actions()) != "" {
			return fmt.Sprintf("snapshots are not watched yet: %v", err)
		}
		return ""
	})
	// Create the content that external-snapshotter's controller would create for a VolumeSnapshot.
	if _, err := contents.Create(t.Context(), snapshotObject("VolumeSnapshotContent", "", "content", map[string]any{"spec": map[string]any{
		"driver": disks.Driver, "deletionPolicy": "Delete", "volumeSnapshotClassName": "local", "source": map[string]any{"volumeHandle": v.Spec.CSI.VolumeHandle},
		"volumeSnapshotRef": map[string]any{"namespace": "default", "name": "snap", "uid": "s1"},
	}}), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, func() string {
		u := read()
		ready, _, _ := unstructured.NestedBool(u.Object, "status", "readyToUse")
		if handle, _, _ := unstructured.NestedString(u.Object, "status", "snapshotHandle"); !ready || handle != "default/snapshot-s1" || len(u.GetAnnotations()) != 1 {
			return fmt.Sprintf("the snapshot is %v", u.Object)
		}
		return ""
	})
	if _, err := custom.Resource(snapshotResource("volumesnapshots")).Namespace("default").Create(t.Context(), snapshotObject("VolumeSnapshot", "default", "snap", map[string]any{
		"status": map[string]any{"boundVolumeSnapshotContentName": "content", "readyToUse": true}}), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	from := func(group *string, kind, name string) func(*corev1.PersistentVolumeClaim) {
		return func(c *corev1.PersistentVolumeClaim) {
			c.Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: group, Kind: kind, Name: name}
		}
	}
	s.createClaim(newClaim("restored", "1Gi", withSelectedNode("b"), from(ptr.To("snapshot.storage.k8s.io"), "VolumeSnapshot", "snap")))
	s.createClaim(newClaim("clone", "2Gi", from(nil, "PersistentVolumeClaim", "data")))
	s.createClaim(newClaim("small", "1Mi", from(nil, "PersistentVolumeClaim", "data")))
	s.waitBound("restored")
	s.waitBound("clone")
	s.waitEvent("the requested size 1 MiB is smaller than the data source, which has 1 GiB")
	if got, want := fmt.Sprint(s.volumesOnDisk()), "[a:default/pvc-of-clone a:default/pvc-of-data a:default/pvc-of-restored a:default/snapshot-s1]"; got != want {
		t.Errorf("on the disks: %s, want %s", got, want)
	}

	// Simulate a deleted object that still has a finalizer.
	u := read()
	u.SetDeletionTimestamp(ptr.To(metav1.Now()))
	u.SetFinalizers([]string{"snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"})
	annotations := u.GetAnnotations()
	annotations["snapshot.storage.kubernetes.io/volumesnapshot-being-deleted"] = "yes"
	u.SetAnnotations(annotations)
	if _, err := contents.Update(t.Context(), u, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, func() string {
		if u := read(); len(u.GetFinalizers()) > 0 {
			return fmt.Sprintf("got %v, want no finalizers", u.Object)
		}
		return ""
	})
	if got, want := fmt.Sprint(s.volumesOnDisk()), "[a:default/pvc-of-clone a:default/pvc-of-data a:default/pvc-of-restored]"; got != want {
		t.Errorf("on the disks: %s, want %s", got, want)
	}
}
