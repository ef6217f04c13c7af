package diskprovisioner

import (
	"errors"
	"slices"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

type fakeRestorer struct {
	complete bool
	// driver and node are those of the last call of Fill.
	driver, node string
	// failure is the error of the last job.
	failure   string
	source    sitebackup.Volume
	sizeBytes int64
}

func (r *fakeRestorer) Find(claim *corev1.PersistentVolumeClaim) (sitebackup.Restore, error) {
	if restoreclaim.Token(claim) != "token" {
		return sitebackup.Restore{}, errors.New("no restore was started")
	}
	return sitebackup.Restore{Set: "one", Phase: sitebackup.PhaseWaiting, Error: r.failure, Source: r.source, SizeBytes: r.sizeBytes}, nil
}

func (r *fakeRestorer) Fill(_ *corev1.PersistentVolumeClaim, v restoreclaim.Volume) bool {
	r.driver, r.node = v.Driver, v.Node
	return r.complete
}

// newRestoreFixture has the PVC of-x on the node a, which accepts one call.
func newRestoreFixture(t *testing.T, token string) (*fixture, *corev1.PersistentVolumeClaim) {
	f := newFixture(t, map[string]int64{"a": 100 * mib})
	f.onCSICall = func(_ string, answer proto.Message) error {
		answer.(*csi.CreateVolumeResponse).Volume, f.onCSICall = &csi.Volume{VolumeId: "default/pvc-x"}, nil
		return nil
	}
	claim := f.addClaim("x", "10Mi")
	restoreclaim.SetSource(claim, token, "a")
	return f, claim
}

func (f *fixture) reconcileAndExpectPVs(want int) []corev1.PersistentVolume {
	f.t.Helper()
	f.reconcile("default/of-x")
	list, err := f.cluster.CoreV1().PersistentVolumes().List(f.t.Context(), metav1.ListOptions{})
	if err != nil || len(list.Items) != want {
		f.t.Fatalf("got %v, %v, want %d PVs", list, err, want)
	}
	return list.Items
}

// release does what the PV controller does with a PV whose PVC is gone.
func (f *fixture) release(pv corev1.PersistentVolume) *corev1.PersistentVolume {
	f.t.Helper()
	pv.Status.Phase = corev1.VolumeReleased
	released, err := f.cluster.CoreV1().PersistentVolumes().UpdateStatus(f.t.Context(), &pv, metav1.UpdateOptions{})
	if err != nil {
		f.t.Fatal(err)
	}
	f.addToCaches(released)
	return released
}

func TestRestore_CreatesPVWhenDataIsComplete(t *testing.T) {
	f, claim := newRestoreFixture(t, "token")
	f.reconcileAndExpectPVs(0)
	f.reconcileAndExpectPVs(0)
	f.expectClaimExplanation("of-x", "backup set one")
	f.restorer.complete = true
	if pv := f.reconcileAndExpectPVs(1)[0]; !restoreclaim.MayBind(claim, &pv) {
		t.Errorf("got a PV for %v, want one for the PVC", pv.Spec.ClaimRef)
	}
}

func TestRestore_CreatesNoVolumeWithoutRecord(t *testing.T) {
	f, _ := newRestoreFixture(t, "unknown")
	f.onCSICall, f.restorer.complete = nil, true
	f.reconcileAndExpectPVs(0)
	f.expectClaimExplanation("of-x", "no restore was started")
}

func TestRestore_FreesVolumeOfTerminatingPVC(t *testing.T) {
	f, claim := newRestoreFixture(t, "token")
	f.reconcileAndExpectPVs(0)
	claim.DeletionTimestamp = new(metav1.Now())
	if pv := f.reconcileAndExpectPVs(1)[0]; !isPlaceholder(&pv) {
		t.Errorf("got a PV for %v, want a placeholder", pv.Spec.ClaimRef)
	}
}

// The node can finish the restore just as the PVC is deleted, and then no longer calls the volume untouched.
func TestRestore_DeletesFilledVolumeOfDeletedPVC(t *testing.T) {
	f, claim := newRestoreFixture(t, "token")
	f.volumes = []disks.VolumeInfo{{Handle: "default/pvc-x", Blank: true}}
	f.reconcileAndExpectPVs(0)
	claim.DeletionTimestamp = new(metav1.Now())
	pv := f.release(f.reconcileAndExpectPVs(1)[0])
	isDeleted := false
	f.onCSICall = func(method string, _ proto.Message) error {
		if isDeleted = method == "DeleteVolume"; !isDeleted {
			return status.Error(codes.AlreadyExists, "the volume may have been written to")
		}
		return nil
	}
	if f.reconcile(pv.Name); !isDeleted {
		t.Error("the volume was kept, want it deleted")
	}
}

func TestRestore_NewLeaderFreesVolumeOfDeletedPVC(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": 100 * mib})
	claim := newTestPVC("x", "")
	claim.Spec.StorageClassName, claim.DeletionTimestamp = new("local"), new(metav1.Now())
	restoreclaim.SetSource(claim, "token", "a")
	f.addToCaches(claim)
	if pv := f.reconcileAndExpectPVs(1)[0]; !isPlaceholder(&pv) || nodeNameForPV(&pv) != "a" {
		t.Errorf("got a PV for %v, want a placeholder on the node a", pv.Spec.ClaimRef)
	}
}

// A new leader cannot tell a restore that has just finished from one that finished after the snapshot from which the cluster
// was restored. Pods may have written to the latter.
func TestRestore_NewLeaderListsFilledVolumeOfDeletedPVC(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": 100 * mib})
	claim := newTestPVC("x", "")
	claim.Spec.StorageClassName, claim.DeletionTimestamp = new("local"), new(metav1.Now())
	restoreclaim.SetSource(claim, "token", "a")
	f.addToCaches(claim)
	pv := f.release(f.reconcileAndExpectPVs(1)[0])
	f.onCSICall = func(method string, _ proto.Message) error {
		if method != disks.DeleteUntouched {
			t.Errorf("got the call %s, want only %s", method, disks.DeleteUntouched)
		}
		return status.Error(codes.AlreadyExists, "the volume may have been written to")
	}
	f.reconcile(pv.Name)
	got := f.reconcileAndExpectPVs(1)[0]
	if got.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain || got.Labels[orphanFoundOnNodeLabel] != "a" {
		t.Errorf("got the policy %s and the labels %v, want a retained PV that was found on a", got.Spec.PersistentVolumeReclaimPolicy, got.Labels)
	}
}

func TestRestore_VolumeHasRoomAndOldFileSystem(t *testing.T) {
	for name, c := range map[string]struct {
		offered []string
		want    string
	}{
		"the node has it":   {offered: []string{"ext4", "xfs"}, want: "xfs"},
		"the node lacks it": {offered: []string{"ext4"}, want: ""},
	} {
		f, _ := newRestoreFixture(t, "token")
		f.pools = []disks.Pool{{Name: disks.DefaultPool, FSTypes: c.offered}}
		f.restorer.source.CapacityBytes = 320 * mib
		f.restorer.source.Footprint = sitebackup.Footprint{FSType: "xfs", Bytes: 400 * mib, UsedBytes: 150 * mib, Inodes: 5}
		f.reconcileAndExpectPVs(0)
		if size, fsType := f.created.CapacityRange.RequiredBytes, f.created.VolumeCapabilities[0].GetMount().FsType; size < 500*mib || fsType != c.want {
			t.Errorf("%s: got a request for %d bytes of %q, want room for 400 MiB of files and %q", name, size, fsType, c.want)
		}
	}
}

func TestRestore_ReplacesVolumeThatWasTooSmall(t *testing.T) {
	f, _ := newRestoreFixture(t, "token")
	f.reconcileAndExpectPVs(0)
	f.restorer.sizeBytes = 20 * mib
	var calls []string
	f.onCSICall = func(method string, answer proto.Message) error {
		if calls = append(calls, method); len(calls) == 1 {
			return status.Error(codes.AlreadyExists, "the volume does not match the request")
		}
		if response, ok := answer.(*csi.CreateVolumeResponse); ok {
			response.Volume = &csi.Volume{VolumeId: "default/pvc-x", CapacityBytes: f.created.CapacityRange.RequiredBytes}
		}
		return nil
	}
	f.reconcileAndExpectPVs(0)
	f.reconcileAndExpectPVs(0)
	f.restorer.complete = true
	size := f.reconcileAndExpectPVs(1)[0].Spec.Capacity.Storage().Value()
	if want := []string{"CreateVolume", disks.DeleteUntouched, "CreateVolume"}; !slices.Equal(calls, want) || size != 20*mib {
		t.Errorf("got the calls %v and a PV of %d bytes, want %v and 20 MiB", calls, size, want)
	}
}

func TestRestore_KeepsUnreadyNodeAndSourceCapacity(t *testing.T) {
	_, claim := newRestoreFixture(t, "token")
	state := claimState{claim: claim, class: storageClass("local", "default"), selectedNode: readyNode(corev1.ConditionFalse)}
	state.restore = &sitebackup.Restore{Source: sitebackup.Volume{CapacityBytes: 12 * mib}}
	if got := decideProvisionStep(state); got.action != actionWait {
		t.Errorf("got %+v, want to wait for the node", got)
	}
	if got := newCreateVolumeRequest(state, "a", "").CapacityRange.RequiredBytes; got != 12*mib {
		t.Errorf("got a request for %d bytes, want the source's 12 MiB", got)
	}
}

func TestRestore_ReadyClientFillsVolumeOnCeph(t *testing.T) {
	f, claim := newRestoreFixture(t, "token")
	claim.Spec.StorageClassName = new(cephapi.Shared)
	f.addToCaches(cephClass(cephapi.Shared))
	addClient := func(name string, ready corev1.ConditionStatus) {
		node := readyNode(ready)
		node.Name, node.Labels = name, map[string]string{cephapi.ClientLabel: "true"}
		f.addToCaches(node)
	}
	wantNode := func(when, want string) {
		t.Helper()
		if f.reconcileAndExpectPVs(0); f.restorer.node != want || want != "" && f.restorer.driver != cephapi.Driver {
			t.Errorf("%s: got a job for %q on the node %q, want one for Ceph on %q", when, f.restorer.driver, f.restorer.node, want)
		}
	}
	wantNode("without a client", "")
	addClient("b", corev1.ConditionTrue)
	wantNode("with one client", "b")
	addClient("c", corev1.ConditionTrue)
	wantNode("after another has joined", "b")
	addClient("b", corev1.ConditionUnknown)
	wantNode("after the first has failed", "c")
	addClient("b", corev1.ConditionTrue)
	f.restorer.failure = "no kernel module"
	wantNode("after a failed job", "b")
	wantNode("until the next job has failed", "b")
	addClient("a", corev1.ConditionTrue)
	wantNode("when the selected node has the client", "a")
	f.restorer.complete = true
	f.reconcileAndExpectPVs(1)
}
