package coordinator

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestHolds_EndInTimeByCancellationAndInAnotherCluster(t *testing.T) {
	f, pv := newFixture(t), newInventory("data").pvs["data"]
	keeps := func(h *Holds, pv *corev1.PersistentVolume) bool {
		kept, err := h.Keeps(pv)
		must(t, err)
		return kept
	}
	wantEqual(t, "kept before a backup", keeps(f.holds, pv), false)
	_, err := f.holds.holdVolumes(t.Context(), f)
	must(t, err)
	wantEqual(t, "kept", keeps(f.holds, pv), true)
	wantEqual(t, "another volume is kept", keeps(f.holds, newInventory("other").pvs["other"]), false)
	wantEqual(t, "kept after a restore", keeps(&Holds{runs: Runs{Records: f.runs.Records, ClusterID: func() uint64 { return 2 }, Destination: f.runs.Destination}}, pv), false)

	// The time counts from the deletion of the PVC, however long the backup has run.
	old := sitebackup.Hold{Cluster: f.runs.cluster(), Since: time.Now().Add(-2 * maxHold)}
	for age, want := range map[time.Duration]bool{maxHold - time.Minute: true, maxHold: false} {
		pv.Status.LastPhaseTransitionTime = &metav1.Time{Time: time.Now().Add(-age)}
		wantEqual(t, "kept after "+age.String(), f.holds.applies(old, pv), want)
	}

	pv.Status.LastPhaseTransitionTime = &metav1.Time{Time: time.Now()}
	wantEqual(t, "kept by a recent hold", keeps(f.holds, pv), true)

	result, err := f.cancel(t.Context(), hostapi.None{})
	must(t, err)
	wantEqual(t, "released, and kept after a cancellation", [2]bool{result.VolumesReleased, keeps(f.holds, pv)}, [2]bool{true, false})
}
