package controllers

import (
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/disks"
)

// seek lets time pass in which a node is looked at for volumes that no object names.
func (s *site) seek(node string) {
	s.t.Helper()
	for range 3 {
		asked := func() (n int) { s.set(func() { n = s.asked[node] }); return n }
		was := asked()
		s.Clock.(*runtimetest.Clock).Step(20 * time.Minute)
		s.ready(node, corev1.ConditionUnknown)
		s.ready(node, corev1.ConditionTrue)
		runtimetest.Eventually(s.t, func() string {
			if asked() == was {
				return "node " + node + " is not asked for its volumes"
			}
			return ""
		})
	}
}

func kubeSystem() *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "cluster"}}
}

// TestVolumeOfALostAnswerGoes: the node made it, and refused when it was asked again.
func TestVolumeOfALostAnswerGoes(t *testing.T) {
	t.Parallel()
	h := newHosts(map[string]int64{"a": 10 * gib, "b": 10 * gib})
	h.mute["a"] = true
	s := newSite(t, h, kubeSystem())
	s.create(newClaim("data", "1Gi", on("a")))
	s.told("connection reset")
	h.set(func() { h.mute["a"], h.sick["a"] = false, true })
	s.unselected("data")
	s.seek("a")
	s.change("data", on("b"))
	s.bound("data")
	if got := s.on(); !slices.Equal(got, []string{"a:default/pvc-of-data", "b:default/pvc-of-data-1"}) {
		t.Errorf("%q: while a claim has no volume, it may get the one that is there", got)
	}
	h.set(func() { h.sick["a"] = false })
	s.seek("a")
	s.left("b:default/pvc-of-data-1")
}

// TestVolumesThatMayHoldDataAreKeptAndListed: a cluster that was restored from an older backup knows neither them nor
// their claims.
func TestVolumesThatMayHoldDataAreKeptAndListed(t *testing.T) {
	t.Parallel()
	h := newHosts(map[string]int64{"a": 9 * gib})
	for handle, owner := range map[string]disks.Owner{
		"default/pvc-used": {Cluster: "cluster", Claim: "default/db"}, "default/pvc-others": {Cluster: "another", Claim: "default/db"}, "default/By_Hand": {},
		"default/pvc-new": {Cluster: "cluster", Claim: "default/new"}, // empty as yet
	} {
		h.volumes["a"][handle], h.owners["a:"+handle] = gib, owner
	}
	h.used["a:default/pvc-used"] = true
	s := newSite(t, h, kubeSystem())
	s.seek("a")
	s.left("a:default/By_Hand", "a:default/pvc-new", "a:default/pvc-others", "a:default/pvc-used")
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
		t.Errorf("%+v", v)
	}
	s.told("VolumeFound", "it is on node a")

	// It is given back to its claim, or deleted.
	v.Spec.ClaimRef.UID = ""
	if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), v, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.create(newClaim("db", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = "pvc-used" }))
	s.bound("db")
	other, err := s.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-others", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	other.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), other, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.left("a:default/By_Hand", "a:default/pvc-new", "a:default/pvc-used")
}

// TestRestoredClaimLosesNoData: in the backup it had no volume yet, and when the cluster comes back with that, the node on which
// it got one since is still away.
func TestRestoredClaimLosesNoData(t *testing.T) {
	t.Parallel()
	h := newHosts(map[string]int64{"a": 9 * gib, "b": 10 * gib})
	h.volumes["a"]["default/pvc-of-data"], h.used["a:default/pvc-of-data"], h.deaf["a"] = gib, true, true
	s := newSite(t, h, kubeSystem())
	s.ready("a", corev1.ConditionUnknown)
	s.create(newClaim("data", "1Gi", on("a")))
	s.unselected("data")
	s.change("data", on("b"))
	s.bound("data")
	h.set(func() { h.deaf["a"] = false })
	s.ready("a", corev1.ConditionTrue)
	runtimetest.Eventually(t, func() string {
		v, err := s.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-of-data", metav1.GetOptions{})
		if err != nil {
			t.Fatalf("%v; on the disks: %q", err, s.on())
		}
		if v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain || v.Labels["disks.tripod.dev/found"] != "a" || len(v.Finalizers) > 0 {
			return fmt.Sprintf("%+v", v)
		}
		return ""
	})
	s.told("VolumeFound", "it is on node a")
	s.left("a:default/pvc-of-data", "b:default/pvc-of-data-1")
}
