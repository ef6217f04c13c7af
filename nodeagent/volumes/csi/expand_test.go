package csi

import (
	"fmt"
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

func storageResourceList(s string) v1.ResourceList {
	return v1.ResourceList{v1.ResourceStorage: resource.MustParse(s)}
}

func TestPendingExpansion_ByPVCStatus(t *testing.T) {
	const pending, progress = v1.PersistentVolumeClaimNodeResizePending, v1.PersistentVolumeClaimNodeResizeInProgress
	for _, c := range []struct {
		name         string
		volume       string
		claim        string
		allocated    string
		state        v1.ClaimResourceStatus
		recordedSize string
		mode         v1.PersistentVolumeAccessMode
		want         string
	}{
		{"no expansion requested", "1Gi", "1Gi", "", "", "1Gi", v1.ReadWriteOnce, ""},
		{"controller expansion finished", "2Gi", "1Gi", "2Gi", pending, "1Gi", v1.ReadWriteOnce, "2Gi true"},
		{"node expansion interrupted", "2Gi", "1Gi", "2Gi", progress, "1Gi", v1.ReadWriteOnce, "2Gi true"},
		{"controller expansion in progress", "1Gi", "1Gi", "2Gi", v1.PersistentVolumeClaimControllerResizeInProgress, "1Gi", v1.ReadWriteOnce, ""},
		{"infeasible", "2Gi", "1Gi", "2Gi", v1.PersistentVolumeClaimNodeResizeInfeasible, "1Gi", v1.ReadWriteOnce, ""},
		{"older resizer without status", "2Gi", "1Gi", "", "", "1Gi", v1.ReadWriteOnce, "2Gi true"},
		{"ReadWriteMany, expanded by another node", "2Gi", "2Gi", "2Gi", "", "1Gi", v1.ReadWriteMany, "2Gi false"},
		{"ReadWriteOnce, already expanded", "2Gi", "2Gi", "2Gi", "", "1Gi", v1.ReadWriteOnce, ""},
		{"ReadWriteMany, no recorded size", "2Gi", "2Gi", "2Gi", "", "", v1.ReadWriteMany, ""},
	} {
		pv := &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{Capacity: storageResourceList(c.volume)}}
		claim := &v1.PersistentVolumeClaim{Spec: v1.PersistentVolumeClaimSpec{AccessModes: []v1.PersistentVolumeAccessMode{c.mode}}, Status: v1.PersistentVolumeClaimStatus{Capacity: storageResourceList(c.claim)}}
		if c.allocated != "" {
			claim.Status.AllocatedResources = storageResourceList(c.allocated)
		}
		if c.state != "" {
			claim.Status.AllocatedResourceStatuses = map[v1.ResourceName]v1.ClaimResourceStatus{v1.ResourceStorage: c.state}
		}
		got := ""
		if g, ok := pendingExpansion(pv, claim, c.recordedSize); ok {
			got = fmt.Sprint(g.targetSize.String(), " ", g.updatePVC)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// expandingVolume returns a mounted volume whose controller expansion has finished, and creates its PVC.
func (r *fixture) expandingVolume() *kind.Volume {
	r.t.Helper()
	v := r.newPodVolume("a", "v")
	claim := &v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "c"}, Status: v1.PersistentVolumeClaimStatus{Capacity: storageResourceList("1Mi")}}
	var err error
	if v.Claim, err = r.client.CoreV1().PersistentVolumeClaims("ns").Create(r.t.Context(), claim, metav1.CreateOptions{}); err != nil {
		r.t.Fatal(err)
	}
	r.mustMountVolume(v)
	v.PV = v.PV.DeepCopy()
	v.PV.Spec.Capacity = storageResourceList("2Mi")
	v.Claim.Status.AllocatedResources = storageResourceList("2Mi")
	v.Claim.Status.AllocatedResourceStatuses = map[v1.ResourceName]v1.ClaimResourceStatus{v1.ResourceStorage: v1.PersistentVolumeClaimNodeResizePending}
	v.Claim.Status.Conditions = []v1.PersistentVolumeClaimCondition{{Type: v1.PersistentVolumeClaimFileSystemResizePending, Status: v1.ConditionTrue}, {Type: "Other", Status: v1.ConditionTrue}}
	if v.Claim, err = r.client.CoreV1().PersistentVolumeClaims("ns").UpdateStatus(r.t.Context(), v.Claim, metav1.UpdateOptions{}); err != nil {
		r.t.Fatal(err)
	}
	if _, err := r.driver.ControllerExpandVolume(r.t.Context(), &spec.ControllerExpandVolumeRequest{VolumeId: "v", CapacityRange: &spec.CapacityRange{RequiredBytes: 2 << 20}}); err != nil {
		r.t.Fatal(err)
	}
	return v
}

func (r *fixture) pvcStatus() string {
	r.t.Helper()
	c, err := r.client.CoreV1().PersistentVolumeClaims("ns").Get(r.t.Context(), "c", metav1.GetOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	q := c.Status.Capacity[v1.ResourceStorage]
	out := []string{q.String(), string(c.Status.AllocatedResourceStatuses[v1.ResourceStorage])}
	for _, cond := range c.Status.Conditions {
		out = append(out, string(cond.Type))
	}
	return strings.Join(out, " ")
}

// A volume is expanded while its pod uses it.
func TestRefresh_ExpandsOnline(t *testing.T) {
	r := newFixture(t)
	v := r.expandingVolume()
	var events []string
	v.Note = func(reason, message string) { events = append(events, reason+": "+message) }
	for range 2 {
		if err := r.Refresh(t.Context(), v); err != nil {
			t.Fatal(err)
		}
	}
	if got := r.pvcStatus(); got != "2Mi  Other" {
		t.Errorf("got PVC status %q, want 2Mi and only the condition Other", got)
	}
	if want := `FileSystemResizeSuccessful: MountVolume.NodeExpandVolume succeeded for volume "pv-v" n1`; len(events) != 1 || events[0] != want {
		t.Errorf("got events %q, want %q", events, want)
	}
	if n := r.callCount("NodeExpandVolume", "v"); n != 1 {
		t.Errorf("got %d NodeExpandVolume calls, want 1", n)
	}
	if e := r.driver.Last("NodeExpandVolume").(*spec.NodeExpandVolumeRequest); e.VolumePath != r.publishTargetPath(newVolume(v)) || e.StagingTargetPath != r.stagingTarget(newVolume(v)) || e.CapacityRange.RequiredBytes != 2<<20 {
		t.Errorf("got request %v, want the volume's paths and 2 MiB", e)
	}
}

// The PVC reports why an expansion failed, and transient failures are retried.
func TestRefresh_ExpansionFails(t *testing.T) {
	for fault, want := range map[string]string{
		"OutOfRange":         "1Mi NodeResizeInfeasible FileSystemResizePending Other NodeResizeError, 1 calls",
		"FailedPrecondition": "1Mi NodeResizeInProgress FileSystemResizePending Other NodeResizeError, 1 calls",
		"Internal":           "2Mi  Other, 2 calls",
		"+DeadlineExceeded":  "2Mi  Other, 2 calls",
	} {
		t.Run(fault, func(t *testing.T) {
			r := newFixture(t)
			v := r.expandingVolume()
			if err := r.driver.Fail("NodeExpandVolume", csidriverFault(fault)); err != nil {
				t.Fatal(err)
			}
			first := r.Refresh(t.Context(), v)
			if (first == nil) != (fault == "FailedPrecondition") {
				t.Errorf("first Refresh: got %v, want nil only for FailedPrecondition", first)
			}
			if err := r.Refresh(t.Context(), v); err != nil {
				t.Errorf("second Refresh: got %v, want nil", err)
			}
			if got := fmt.Sprintf("%s, %d calls", r.pvcStatus(), r.callCount("NodeExpandVolume", "v")); got != want {
				t.Errorf("got PVC status %q, want %q", got, want)
			}
		})
	}
}
