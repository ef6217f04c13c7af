package volumes

import (
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
)

func TestFSGroup_ReadOnlyClaimIsNotChanged(t *testing.T) {
	r, data := newRig(t), t.TempDir()
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
	p := pod(claimVolume("c"))
	p.Spec.Volumes[0].PersistentVolumeClaim.ReadOnly = true
	p.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: new(int64(1001))}
	check(t, r.Prepare(t.Context(), p))
	var st unix.Stat_t
	if err := unix.Stat(data, &st); err != nil || st.Gid != 0 {
		t.Errorf("got group %d, %v, want 0", st.Gid, err)
	}
}
