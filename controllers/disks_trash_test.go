package controllers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// fakeTrash is the trash of one of fakeNodes.
type fakeTrash struct {
	*fakeNodes
	node string
}

func (h *fakeNodes) Trash(node string) disks.Trash { return fakeTrash{h, node} }

func (h fakeTrash) Trashed(context.Context) ([]disks.TrashedVolume, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.trash)), nil
}

func (h fakeTrash) MoveToTrash(ctx context.Context, handle string, binding disks.Binding) error {
	var size int64
	var isOld bool
	h.withLock(func() { size, isOld = h.volumeSizesByNodeAndHandle[h.node][handle], h.hasNoTrash })
	if isOld {
		return status.Error(codes.Unimplemented, "unknown path")
	}
	if err := h.Call(ctx, h.node, "DeleteVolume", &csi.DeleteVolumeRequest{VolumeId: handle}, nil); err != nil || size == 0 {
		return err
	}
	h.withLock(func() { h.trash[handle] = disks.TrashedVolume{Handle: handle, Size: size, Binding: binding} })
	if h.afterMoveToTrash != nil {
		h.afterMoveToTrash()
	}
	return nil
}

func (h fakeTrash) Undelete(_ context.Context, handle string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	v, found := h.trash[handle]
	if !found {
		return status.Error(codes.NotFound, "it has been erased")
	}
	h.volumeSizesByNodeAndHandle[h.node][handle] = v.Size
	delete(h.trash, handle)
	return nil
}

func (fakeTrash) Erase(context.Context, string) error {
	return errors.New("the provisioner must not erase the trash")
}

func (s *diskCluster) trashedClaims() (claims []string) {
	all, _ := s.Trash("a").Trashed(s.t.Context())
	for _, v := range all {
		claims = append(claims, v.Claim)
	}
	slices.Sort(claims)
	return claims
}

func TestDeleteVolume_SkipsTrashOnlyOnRequest(t *testing.T) {
	t.Parallel()
	class := func(name, value string) *storagev1.StorageClass {
		return &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{disks.EraseAnnotation: value}}, Provisioner: disks.Driver}
	}
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}), class("erasing", "true"), class("mistyped", "yes"))
	claims := map[string]func(*corev1.PersistentVolumeClaim){
		"plain":    func(*corev1.PersistentVolumeClaim) {},
		"erasing":  func(c *corev1.PersistentVolumeClaim) { c.Spec.StorageClassName = new("erasing") },
		"mistyped": func(c *corev1.PersistentVolumeClaim) { c.Spec.StorageClassName = new("mistyped") },
		"job-scratch": func(c *corev1.PersistentVolumeClaim) {
			c.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "job", Controller: new(true)}}
		},
	}
	for name, change := range claims {
		s.createClaim(newClaim(name, "1Gi", withSelectedNode("a"), change))
		s.waitBound(name)
		s.deleteClaim(name)
	}
	s.waitVolumes()
	if got, want := s.trashedClaims(), []string{"default/mistyped", "default/plain"}; !slices.Equal(got, want) {
		t.Errorf("got the trash %v, want %v", got, want)
	}
}

func TestDeleteVolume_RecordsTheLastLabelsOfThePVC(t *testing.T) {
	t.Parallel()
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}))
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a"), func(c *corev1.PersistentVolumeClaim) { c.Labels = map[string]string{"app": "old"} }))
	name := s.waitBound("data").Name
	want := disks.ClaimMetadata{Labels: map[string]string{"app": "db"}, Annotations: map[string]string{"meta.helm.sh/release-name": "db"}}
	patch := `{"metadata": {"labels": {"app": "db"}, "annotations": {"meta.helm.sh/release-name": "db"}}}`
	if _, err := s.CoreV1().PersistentVolumeClaims("default").Patch(t.Context(), "data", types.MergePatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, func() string {
		pv, err := s.CoreV1().PersistentVolumes().Get(t.Context(), name, metav1.GetOptions{})
		if err != nil || !reflect.DeepEqual(diskprovisioner.BindingOf(pv).ClaimMetadata, want) {
			return fmt.Sprintf("got %v and %v, want a PV with %v", pv, err, want)
		}
		return ""
	})
	s.deleteClaim("data")
	s.waitVolumes()
	trashed, _ := s.Trash("a").Trashed(t.Context())
	for claim, want := range map[string]disks.ClaimMetadata{"data": want, "copy": {}} {
		if got := diskprovisioner.BindingOf(diskprovisioner.UndeletedPV("a", trashed[0], "default", claim)).ClaimMetadata; !reflect.DeepEqual(got, want) {
			t.Errorf("undeleted as %s: got %v, want %v", claim, got, want)
		}
	}
}

func TestDeleteVolume_KeepsDataOnNodeWithoutTrash(t *testing.T) {
	t.Parallel()
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	h.hasNoTrash = true
	s := newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitBound("data")
	s.deleteClaim("data")
	s.waitEvent("VolumeFailedDelete", "node a has no trash")
	s.waitVolumes("a:default/pvc-of-data")
	h.withLock(func() { h.hasNoTrash = false })
	s.waitVolumes()
}

func TestDeleteVolume_UndeletesVolumeOfRescuedPV(t *testing.T) {
	t.Parallel()
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	var s *diskCluster
	rescued := make(chan error, 1)
	h.afterMoveToTrash = func() {
		pv, err := s.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-of-data", metav1.GetOptions{})
		if err == nil {
			pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
			_, err = s.CoreV1().PersistentVolumes().Update(t.Context(), pv, metav1.UpdateOptions{})
		}
		rescued <- err
	}
	s = newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitBound("data")
	s.deleteClaim("data")
	if err := <-rescued; err != nil {
		t.Fatal(err)
	}
	s.waitVolumes("a:default/pvc-of-data")
}

// A restore of the cluster brings back a PV whose volume is in the trash. No pod needs to ask for it.
func TestScan_UndeletesVolumeOfRestoredPV(t *testing.T) {
	t.Parallel()
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	for _, name := range []string{"restored", "deleted"} {
		h.trash["default/"+name] = disks.TrashedVolume{Handle: "default/" + name, Size: gib, FSType: "ext4", Binding: disks.Binding{Claim: "default/" + name}}
	}
	s := newDiskCluster(t, h, diskprovisioner.UndeletedPV("a", h.trash["default/restored"], "default", "restored"))
	s.waitVolumes("a:default/restored")
	runtimetest.Eventually(t, func() string {
		if got := s.trashedClaims(); !slices.Equal(got, []string{"default/deleted"}) {
			return fmt.Sprintf("got the trash %v, want only the volume without a PV", got)
		}
		return ""
	})
}
