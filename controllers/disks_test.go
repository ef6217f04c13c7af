package controllers

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestProvision_OnSelectedNode(t *testing.T) {
	t.Parallel()
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib, "b": 10 * gib}))
	runtimetest.Eventually(t, func() string {
		class, err := s.StorageV1().StorageClasses().Get(t.Context(), "local", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if class.Annotations["storageclass.kubernetes.io/is-default-class"] != "true" || !*class.AllowVolumeExpansion {
			t.Fatalf("got %+v, want a default class that allows expansion", class)
		}
		if d, err := s.StorageV1().CSIDrivers().Get(t.Context(), disks.Driver, metav1.GetOptions{}); err != nil || *d.Spec.AttachRequired || !*d.Spec.StorageCapacity {
			return fmt.Sprintf("driver %+v: %v", d, err)
		}
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(all.Items) != 2 {
			return fmt.Sprintf("%d capacities: %v", len(all.Items), err)
		}
		return ""
	})
	// The PVC names no class, so the default class is assigned retroactively.
	s.createClaim(newClaim("data", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.StorageClassName = nil }))
	s.updateClaim("data", withSelectedNode("b"))
	v := s.waitBound("data")
	if got := v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values; !slices.Equal(got, []string{"b"}) {
		t.Errorf("got node affinity %q, want node b", got)
	}
	if got := v.Spec.Capacity.Storage().Value(); got != gib || v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete || len(v.Finalizers) == 0 {
		t.Errorf("got %+v, want 1 GiB, policy Delete and a finalizer", v)
	}
	s.waitVolumes("b:default/pvc-of-data")
	s.deleteClaim("data")
	s.waitVolumes()
}

func TestProvision_FullNodeIsUnselected(t *testing.T) {
	t.Parallel()
	h := newFakeNodes(map[string]int64{"a": 10 * gib, "b": 20 * gib})
	s := newDiskCluster(t, h)
	h.withLock(func() { h.freeBytesByNode["a"] = 3 * gib }) // the space shrinks after the last poll
	s.createClaim(newClaim("data", "8Gi", withSelectedNode("a")))
	s.waitSelectedNodeCleared("data")
	s.waitEvent("ProvisioningFailed", "pool default of node a has 3 GiB left, 8 GiB are asked for")
	runtimetest.Eventually(t, func() string {
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil {
			return err.Error()
		}
		for _, k := range all.Items {
			if k.NodeTopology.MatchLabels[disks.TopologyKey] == "a" && k.MaximumVolumeSize.Value() != 3*gib {
				return "published capacity of node a: got " + k.MaximumVolumeSize.String() + ", want 3Gi"
			}
		}
		return ""
	})
	s.updateClaim("data", withSelectedNode("b"))
	s.waitBound("data")
	s.waitVolumes("b:default/pvc-of-data-1")
}

func TestProvision_LostResponseCreatesOneVolume(t *testing.T) {
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	h.dropsResponses["a"] = true
	s := newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitEvent("ProvisioningFailed", "connection reset")
	h.withLock(func() { h.dropsResponses["a"] = false })
	s.waitBound("data")
	if s.createdVolumeCount != 1 {
		t.Errorf("got %d created volumes, want 1", s.createdVolumeCount)
	}
}

// The test starts from the state that a previous leader left after each step.
func TestProvision_ResumesAfterLeaderChange(t *testing.T) {
	h := newFakeNodes(map[string]int64{"a": 9 * gib, "b": 10 * gib})
	h.volumeSizesByNodeAndHandle["a"]["default/pvc-of-made"] = gib // has no PV yet
	h.volumeSizesByNodeAndHandle["a"]["default/pvc-of-left"] = gib // has a placeholder PV, but the PVC still selects the node
	ref := &corev1.ObjectReference{Kind: "PersistentVolumeClaim", Namespace: "default", Name: "left", UID: "left-behind"}
	old := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "pvc-of-left", Finalizers: []string{"external-provisioner.volume.kubernetes.io/finalizer"}, Annotations: map[string]string{"pv.kubernetes.io/provisioned-by": disks.Driver}},
		Spec: corev1.PersistentVolumeSpec{
			ClaimRef: ref, Capacity: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}, StorageClassName: "local",
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}, PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: disks.Driver, VolumeHandle: "default/pvc-of-left"}},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{"a"}}}}}}},
		},
	}
	h.unreachable["a"] = true
	class := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local"}, Provisioner: disks.Driver, VolumeBindingMode: ptr.To(storagev1.VolumeBindingWaitForFirstConsumer)}
	s := newDiskCluster(t, h, class, newClaim("made", "1Gi", withSelectedNode("a")), newClaim("left", "1Gi", withSelectedNode("a")), old)
	s.waitSelectedNodeCleared("left")
	h.withLock(func() { h.unreachable["a"] = false })
	s.waitBound("made")
	s.updateClaim("left", withSelectedNode("a"))
	s.waitBound("left")
	s.waitVolumes("a:default/pvc-of-left-1", "a:default/pvc-of-made")
}

// The PVC gets its volume on another node, and the first node's leftover volume is deleted when that node returns.
func TestProvision_MovesToAnotherNodeWhenNodeFails(t *testing.T) {
	h := newFakeNodes(map[string]int64{"a": 10 * gib, "b": 10 * gib})
	h.dropsResponses["a"] = true
	s := newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitEvent("connection reset")
	h.withLock(func() { h.unreachable["a"] = true })
	s.setNodeReady("a", corev1.ConditionUnknown)
	s.Clock.(*runtimetest.Clock).Step(2 * time.Minute)
	s.waitSelectedNodeCleared("data")
	s.updateClaim("data", withSelectedNode("b"))
	v := s.waitBound("data")
	if v.Name != "pvc-of-data-1" {
		t.Errorf("second attempt: got volume %s, want pvc-of-data-1", v.Name)
	}
	s.waitVolumes("a:default/pvc-of-data", "b:default/pvc-of-data-1")
	h.withLock(func() { h.unreachable["a"], h.dropsResponses["a"], h.poolDownByNode["a"] = false, false, true })
	s.setNodeReady("a", corev1.ConditionTrue)
	s.waitEvent("VolumeFailedDelete", "its disk is away") // this error does not mean that the volume holds data
	h.withLock(func() { h.poolDownByNode["a"] = false })
	s.waitVolumes("b:default/pvc-of-data-1")
}

func TestProvision_PVCDeletedMidRequestLeavesNoVolume(t *testing.T) {
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	h.dropsResponses["a"] = true
	s := newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitEvent("connection reset")
	s.deleteClaim("data")
	h.withLock(func() { h.dropsResponses["a"] = false })
	s.waitVolumes()
}

func TestDeleteVolume_RemovesPVADayAfterNodeDeletion(t *testing.T) {
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	s := newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	v := s.waitBound("data")
	if err := s.CoreV1().Nodes().Delete(t.Context(), "a", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.waitExplanation("data", "node a, which is gone and has its data")
	s.deleteClaim("data")
	s.waitEvent("VolumeFailedDelete", "node a is gone", "kubectl delete pv "+v.Name)
	s.Clock.(*runtimetest.Clock).Step(25 * time.Hour)
	// An update requeues the PV immediately. In production a timer does that.
	runtimetest.Eventually(t, func() string {
		now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return ""
		}
		now.Spec.PersistentVolumeReclaimPolicy = map[corev1.PersistentVolumeReclaimPolicy]corev1.PersistentVolumeReclaimPolicy{
			corev1.PersistentVolumeReclaimDelete: corev1.PersistentVolumeReclaimRetain, corev1.PersistentVolumeReclaimRetain: corev1.PersistentVolumeReclaimDelete,
		}[now.Spec.PersistentVolumeReclaimPolicy]
		_, err = s.CoreV1().PersistentVolumes().Update(t.Context(), now, metav1.UpdateOptions{})
		return fmt.Sprintf("volume %s is still there (%v)", v.Name, err)
	})
	s.waitEvent("VolumeForgotten", "node a is gone")
}

// A node that registers again may be Ready from the start. Deletions that waited for it must still proceed.
func TestDeleteVolume_ProceedsWhenNodeRejoins(t *testing.T) {
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	s := newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	v := s.waitBound("data")
	node, err := s.CoreV1().Nodes().Get(t.Context(), "a", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CoreV1().Nodes().Delete(t.Context(), "a", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.waitExplanation("data", "node a, which is gone and has its data") // The controller's cache may lag.
	s.deleteClaim("data")
	s.waitEvent("VolumeFailedDelete", "node a is gone", v.Name)
	node.ResourceVersion = ""
	if _, err := s.CoreV1().Nodes().Create(t.Context(), node, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.waitVolumes()
}

func TestProvision_ImmediateBindingPicksMostFreeSpace(t *testing.T) {
	t.Parallel()
	class := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "now"}, Provisioner: disks.Driver}
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 2 * gib, "b": 9 * gib, "c": 5 * gib}), class)
	now := func(c *corev1.PersistentVolumeClaim) { c.Spec.StorageClassName = ptr.To("now") }
	runtimetest.Eventually(t, func() string {
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(all.Items) != 6 {
			return fmt.Sprintf("%d capacities: %v", len(all.Items), err)
		}
		return ""
	})
	s.createClaim(newClaim("data", "1Gi", now))
	s.waitBound("data")
	s.waitVolumes("b:default/pvc-of-data")
	s.createClaim(newClaim("large", "12Gi", now))
	s.waitEvent("ProvisioningFailed", "no node has 12 GiB in its pool default", "c has 5 GiB, 7 GiB too little", "a has 2 GiB, 10 GiB too little")
	s.waitExplanation("large", "no node has 12 GiB in its pool default")
}

func TestProvision_ReportsMissingSpaceOnPod(t *testing.T) {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "db-0", Namespace: "default"},
		Spec:       corev1.PodSpec{Volumes: []corev1.Volume{{Name: "d", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}},
		Status: corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable}}},
	}
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 3 * gib}), pod)
	runtimetest.Eventually(t, func() string {
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(all.Items) != 1 {
			return fmt.Sprintf("%d capacities: %v", len(all.Items), err)
		}
		return ""
	})
	s.createClaim(newClaim("data", "8Gi"))
	s.waitExplanation("data", "no node has 8 GiB in its pool default: a has 3 GiB, 5 GiB too little")
	s.waitEvent("claim data: no node has 8 GiB in its pool default: a has 3 GiB, 5 GiB too little")
}

func TestProvision_RejectsUnsupportedPVCs(t *testing.T) {
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}))
	s.createClaim(newClaim("shared", "1Gi", withSelectedNode("a"), func(c *corev1.PersistentVolumeClaim) {
		c.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
	}))
	s.waitEvent("ProvisioningFailed", "ReadWriteMany is not possible", "disk of one host")
	s.waitExplanation("shared", "ReadWriteMany is not possible")
	s.createClaim(newClaim("labelled", "1Gi", withSelectedNode("a"), func(c *corev1.PersistentVolumeClaim) { c.Spec.Selector = &metav1.LabelSelector{} }))
	s.waitEvent("ProvisioningFailed", "a claim with a selector")
	// A pod that is created later gets the events too, because users check the pod first.
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "default", UID: "of-web"}, Status: corev1.PodStatus{Phase: corev1.PodPending}}
	for _, name := range []string{"shared", "labelled"} {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}})
	}
	if _, err := s.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.waitEvent("claim shared: ReadWriteMany is not possible")
	s.waitEvent("claim labelled: a claim with a selector")
	// Each event is recorded once, however often the PVCs are reconciled.
	for _, name := range []string{"shared", "labelled", "shared", "labelled"} {
		s.updateClaim(name, func(c *corev1.PersistentVolumeClaim) {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, "looked", rand.Text())
		})
	}
	s.createClaim(newClaim("last", "1Gi", withSelectedNode("a")))
	s.waitBound("last")
	if all := s.Events.All(); len(slices.DeleteFunc(all, func(e string) bool {
		return !strings.Contains(e, "claim shared: ") && !strings.Contains(e, "claim labelled: ")
	})) != 2 {
		t.Errorf("got events %q, want one pod event for each PVC", s.Events.All())
	}
	if s.createdVolumeCount != 1 {
		t.Errorf("got %d created volumes, want 1", s.createdVolumeCount)
	}
}

func TestRetainedVolume_ManualRebind(t *testing.T) {
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}))
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	v := s.waitBound("data")
	v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	update := func(f func(*corev1.PersistentVolume)) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			f(now)
			if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), now, metav1.UpdateOptions{}); err != nil {
				return err.Error()
			}
			return ""
		})
	}
	is := func(phase corev1.PersistentVolumePhase, hasFinalizer bool) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			if now.Status.Phase != phase || len(now.Finalizers) > 0 != hasFinalizer {
				return fmt.Sprintf("the volume is %s, with finalizers %q", now.Status.Phase, now.Finalizers)
			}
			return ""
		})
	}
	update(func(v *corev1.PersistentVolume) {
		v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	})
	is(corev1.VolumeBound, false)
	s.deleteClaim("data")
	is(corev1.VolumeReleased, false)
	update(func(v *corev1.PersistentVolume) { v.Spec.ClaimRef = nil })
	s.createClaim(newClaim("again", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = v.Name }))
	s.waitBound("again")
	update(func(v *corev1.PersistentVolume) {
		v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	})
	is(corev1.VolumeBound, true)
	s.waitVolumes("a:default/pvc-of-data")
	s.deleteClaim("again")
	s.waitVolumes()
}

// A user may rebind a Released PV and set its policy to Delete in one update, before the phase changes. The data must
// survive.
func TestReleasedVolume_RebindWithDeletePolicy(t *testing.T) {
	t.Parallel()
	for name, save := range map[string]func(*corev1.PersistentVolume, *corev1.PersistentVolumeClaim){
		"freed": func(v *corev1.PersistentVolume, _ *corev1.PersistentVolumeClaim) { v.Spec.ClaimRef = nil },
		"given": func(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) {
			v.Spec.ClaimRef = &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: c.Namespace, Name: c.Name, UID: c.UID}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}))
			s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
			v := s.waitBound("data")
			update := func(f func(*corev1.PersistentVolume)) {
				t.Helper()
				runtimetest.Eventually(t, func() string {
					now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
					if err != nil {
						t.Fatal(err)
					}
					f(now)
					if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), now, metav1.UpdateOptions{}); err != nil {
						return err.Error()
					}
					return ""
				})
			}
			update(func(v *corev1.PersistentVolume) {
				v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
			})
			s.deleteClaim("data")
			runtimetest.Eventually(t, func() string {
				now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
				if err != nil || now.Status.Phase != corev1.VolumeReleased {
					return fmt.Sprintf("the volume is %s, %v", now.Status.Phase, err)
				}
				return ""
			})
			again := newClaim("again", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = v.Name })
			s.createClaim(again)
			update(func(v *corev1.PersistentVolume) {
				save(v, again)
				v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
			})
			s.waitBound("again")
			s.waitVolumes("a:default/pvc-of-data")
		})
	}
}

// The data is deleted only with the last PV that refers to it.
func TestDeleteVolume_KeepsDataUntilLastPVIsDeleted(t *testing.T) {
	t.Parallel()
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}))
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	v := s.waitBound("data")
	other := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "saved", UID: "saved"}, Spec: *v.Spec.DeepCopy()}
	other.Spec.ClaimRef = nil
	if _, err := s.CoreV1().PersistentVolumes().Create(t.Context(), other, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.createClaim(newClaim("again", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = "saved" }))
	s.waitBound("again")
	s.deleteClaim("data")
	s.waitVolumes("a:default/pvc-of-data")
	s.deleteClaim("again")
	s.waitVolumes()
}

func TestExpandVolume_RetriesWithSmallerSize(t *testing.T) {
	t.Parallel()
	s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}))
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitBound("data")
	ask := func(size string) {
		s.updateClaim("data", func(c *corev1.PersistentVolumeClaim) {
			c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse(size)
		})
	}
	// The first write of the refusal fails, as it does if the user lowers the request at that moment.
	var conflicted atomic.Bool
	s.PrependReactor("update", "persistentvolumeclaims", func(a clienttesting.Action) (bool, apiruntime.Object, error) {
		status := a.(clienttesting.UpdateAction).GetObject().(*corev1.PersistentVolumeClaim).Status
		refused := status.AllocatedResourceStatuses[corev1.ResourceStorage] == corev1.PersistentVolumeClaimControllerResizeInfeasible
		return refused && !conflicted.Swap(true), nil, apierrors.NewConflict(a.GetResource().GroupResource(), "data", nil)
	})
	ask("40Gi")
	s.waitEvent("VolumeResizeFailed", "pool default of node a has 9 GiB left, 39 GiB are asked for")
	s.waitExplanation("data", "pool default of node a has 9 GiB left")
	ask("4Gi")
	runtimetest.Eventually(t, func() string {
		c := s.getClaim("data")
		v, err := s.CoreV1().PersistentVolumes().Get(t.Context(), c.Spec.VolumeName, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		at := c.Status.AllocatedResourceStatuses[corev1.ResourceStorage]
		if v.Spec.Capacity.Storage().Value() != 4*gib || at != corev1.PersistentVolumeClaimNodeResizePending || len(c.Status.Conditions) != 1 ||
			c.Status.Conditions[0].Type != corev1.PersistentVolumeClaimFileSystemResizePending || c.Status.Capacity.Storage().Value() != gib {
			return fmt.Sprintf("the volume has %s, the claim's status is %+v", v.Spec.Capacity.Storage(), c.Status)
		}
		return ""
	})
}

// In an upgraded cluster, the operator's StorageClasses and static PVs keep working as before.
func TestStorageClass_RespectsExistingSetup(t *testing.T) {
	isDefault := map[string]string{"storageclass.kubernetes.io/is-default-class": "true"}
	byHand := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "by-hand"}, Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeAvailable}}
	for name, c := range map[string]struct {
		existing    []apiruntime.Object
		class       string
		wantDefault bool
	}{
		"nothing there":           {nil, "local", true},
		"their own default class": {[]apiruntime.Object{&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "nfs", Annotations: isDefault}, Provisioner: "nfs.csi.k8s.io"}}, "local", false},
		"volumes made by hand":    {[]apiruntime.Object{byHand}, "local", false},
		"their own class local":   {[]apiruntime.Object{&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local"}, Provisioner: "kubernetes.io/no-provisioner"}}, "local-default", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDiskCluster(t, newFakeNodes(map[string]int64{"a": 10 * gib}), c.existing...)
			runtimetest.Eventually(t, func() string {
				class, err := s.StorageV1().StorageClasses().Get(t.Context(), c.class, metav1.GetOptions{})
				if err != nil {
					return err.Error()
				}
				if got := class.Annotations["storageclass.kubernetes.io/is-default-class"] == "true"; got != c.wantDefault || class.Provisioner != disks.Driver {
					t.Errorf("class %s: got provisioner %s and default = %t, want %s and %t", class.Name, class.Provisioner, got, disks.Driver, c.wantDefault)
				}
				return ""
			})
		})
	}
}
