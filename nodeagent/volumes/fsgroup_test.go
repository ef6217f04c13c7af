package volumes

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestFSGroup_ReadOnlyClaimIsNotChanged(t *testing.T) {
	prerequisite.Root(t)
	r, data := newRig(t), t.TempDir()
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
	p := pod(claimVolume("c"))
	p.Spec.Volumes[0].PersistentVolumeClaim.ReadOnly = true
	p.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: new(int64(1001))}
	requireNoErrors(t, r.Prepare(t.Context(), p))
	var st unix.Stat_t
	if err := unix.Stat(data, &st); err != nil || st.Gid != 0 {
		t.Errorf("got group %d, %v, want 0", st.Gid, err)
	}
}

func TestSupplementalGroups_AnnotationOfThePersistentVolume(t *testing.T) {
	for value, want := range map[string][]int64{"1234": {5, 1234}, "5": {5}, "staff": {5}, "-1": {5}} {
		r := newRig(t)
		r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
		pv := must(r.client.CoreV1().PersistentVolumes().Get(t.Context(), "pv-c", metav1.GetOptions{}))
		pv.Annotations = map[string]string{"pv.beta.kubernetes.io/gid": value}
		must(r.client.CoreV1().PersistentVolumes().Update(t.Context(), pv, metav1.UpdateOptions{}))
		p := pod(claimVolume("c"))
		requireNoErrors(t, r.Prepare(t.Context(), p))
		if got := r.SupplementalGroups(p, []int64{5}); !slices.Equal(got, want) {
			t.Errorf("annotation %q: got groups %v, want %v", value, got, want)
		}
	}
}
