package diskprovisioner

import (
	"errors"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
	"github.com/tripod-cluster/tripod/internal/sitebackup/restoreclaim"
)

type fakeRestorer struct {
	complete bool
	// driver and node are those of the last call of Fill.
	driver, node string
	// failure is the error of the last job.
	failure string
}

func (r *fakeRestorer) Find(claim *corev1.PersistentVolumeClaim) (sitebackup.Restore, error) {
	if restoreclaim.Token(claim) != "token" {
		return sitebackup.Restore{}, errors.New("no restore was started")
	}
	return sitebackup.Restore{Set: "one", Phase: sitebackup.PhaseWaiting, Error: r.failure}, nil
}

func (r *fakeRestorer) Fill(_ *corev1.PersistentVolumeClaim, driver, node, _ string) bool {
	r.driver, r.node = driver, node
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
