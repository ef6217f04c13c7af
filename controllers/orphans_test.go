package controllers

import (
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// scanOrphans advances the clock and triggers orphan scans of a node until the grace period has passed.
func (s *diskCluster) scanOrphans(node string) {
	s.t.Helper()
	for range 3 {
		listCalls := func() (n int) { s.withLock(func() { n = s.listCallsByNode[node] }); return n }
		was := listCalls()
		s.Clock.(*runtimetest.Clock).Step(20 * time.Minute)
		s.setNodeReady(node, corev1.ConditionUnknown)
		s.setNodeReady(node, corev1.ConditionTrue)
		runtimetest.Eventually(s.t, func() string {
			if listCalls() == was {
				return "node " + node + " is not asked for its volumes"
			}
			return ""
		})
	}
}

func kubeSystem() *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "cluster"}}
}

// The node created the volume, its response was lost, and it refused the retry.
func TestOrphans_EmptyLeftoverIsDeleted(t *testing.T) {
	t.Parallel()
	h := newFakeNodes(map[string]int64{"a": 10 * gib, "b": 10 * gib})
	h.dropsResponses["a"] = true
	s := newDiskCluster(t, h, kubeSystem())
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitEvent("connection reset")
	h.withLock(func() { h.dropsResponses["a"], h.poolDownByNode["a"] = false, true })
	s.waitSelectedNodeCleared("data")
	s.scanOrphans("a")
	s.updateClaim("data", withSelectedNode("b"))
	s.waitBound("data")
	if got := s.volumesOnDisk(); !slices.Equal(got, []string{"a:default/pvc-of-data", "b:default/pvc-of-data-1"}) {
		t.Errorf("got %q, want both volumes: the first must be kept while its PVC is unbound", got)
	}
	h.withLock(func() { h.poolDownByNode["a"] = false })
	s.scanOrphans("a")
	s.waitVolumes("b:default/pvc-of-data-1")
}

// A cluster that was restored from an older backup knows neither these volumes nor their PVCs.
func TestOrphans_PossibleDataGetsRetainedPV(t *testing.T) {
	t.Parallel()
	h := newFakeNodes(map[string]int64{"a": 9 * gib})
	for handle, owner := range map[string]disks.Owner{
		"default/pvc-used": {Cluster: "cluster", Claim: "default/db"}, "default/pvc-others": {Cluster: "another", Claim: "default/db"}, "default/By_Hand": {},
		"default/pvc-new": {Cluster: "cluster", Claim: "default/new"}, // still empty
	} {
		h.volumeSizesByNodeAndHandle["a"][handle], h.ownersByVolume["a:"+handle] = gib, owner
	}
	h.writtenVolumes["a:default/pvc-used"] = true
	s := newDiskCluster(t, h, kubeSystem())
	s.scanOrphans("a")
	s.waitVolumes("a:default/By_Hand", "a:default/pvc-new", "a:default/pvc-others", "a:default/pvc-used")
	var v *corev1.PersistentVolume
	runtimetest.Eventually(t, func() string {
		var err error
		if v, err = s.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-used", metav1.GetOptions{}); err != nil || v.Status.Phase != corev1.VolumeReleased {
			return fmt.Sprintf("%+v, %v", v, err)
		}
		return ""
	})
	if ref := v.Spec.ClaimRef; ref.Namespace != "default" || ref.Name != "db" || v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain ||
		v.Spec.StorageClassName != "local" || v.Labels["disks.tripod.dev/found"] != "a" {
		t.Errorf("got %+v, want a retained PV of class local for default/db, labelled with node a", v)
	}
	s.waitEvent("VolumeFound", "was found on node a")

	// The operator can bind a found volume to its PVC again, or delete it.
	v.Spec.ClaimRef.UID = ""
	if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), v, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.createClaim(newClaim("db", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = "pvc-used" }))
	s.waitBound("db")
	other, err := s.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-others", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	other.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), other, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.waitVolumes("a:default/By_Hand", "a:default/pvc-new", "a:default/pvc-used")
}

// The PVC was unbound in the backup and got a volume later. That volume's node is unreachable when the cluster is
// restored.
func TestOrphans_RestoredPVCLosesNoData(t *testing.T) {
	t.Parallel()
	h := newFakeNodes(map[string]int64{"a": 9 * gib, "b": 10 * gib})
	h.volumeSizesByNodeAndHandle["a"]["default/pvc-of-data"], h.writtenVolumes["a:default/pvc-of-data"], h.unreachable["a"] = gib, true, true
	s := newDiskCluster(t, h, kubeSystem())
	s.setNodeReady("a", corev1.ConditionUnknown)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitSelectedNodeCleared("data")
	s.updateClaim("data", withSelectedNode("b"))
	s.waitBound("data")
	h.withLock(func() { h.unreachable["a"] = false })
	s.setNodeReady("a", corev1.ConditionTrue)
	runtimetest.Eventually(t, func() string {
		v, err := s.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-of-data", metav1.GetOptions{})
		if err != nil {
			t.Fatalf("%v; on the disks: %q", err, s.volumesOnDisk())
		}
		if v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain || v.Labels["disks.tripod.dev/found"] != "a" || len(v.Finalizers) > 0 {
			return fmt.Sprintf("%+v", v)
		}
		return ""
	})
	s.waitEvent("VolumeFound", "was found on node a")
	s.waitVolumes("a:default/pvc-of-data", "b:default/pvc-of-data-1")
}
