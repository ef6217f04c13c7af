package volumes

import (
	"os"
	"path/filepath"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestSubPath_SpecialCasesOfKubelet(t *testing.T) {
	host := t.TempDir()
	check(t, os.Mkdir(host+"/..data", 0o700), os.WriteFile(host+"/..data/file", []byte("inside"), 0o600),
		os.Symlink(host+"/..data/file", host+"/absolute"), os.Symlink(filepath.Dir(host), host+"/outside"))
	for name, tc := range map[string]struct {
		mount v1.VolumeMount
		valid bool
	}{
		"a name that begins with two dots":        {v1.VolumeMount{SubPath: "..data/file"}, true},
		"an absolute link within the volume":      {v1.VolumeMount{SubPath: "absolute"}, true},
		"an absolute link out of the volume":      {v1.VolumeMount{SubPath: "outside"}, false},
		"an empty variable, not the whole volume": {v1.VolumeMount{SubPathExpr: "$(TENANT)"}, false},
	} {
		r, p := newRig(t), pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: host}}})
		tc.mount.Name, tc.mount.MountPath = "v", "/v"
		p.Spec.Containers[0].VolumeMounts[0] = tc.mount
		got, err := r.Mounts(t.Context(), p, &p.Spec.Containers[0], func(string) (string, bool) { return "", true })
		if (err == nil) != tc.valid || err == nil && read(t, got[0].HostPath) != "inside" {
			t.Errorf("%s: got %v, %v, want valid: %t", name, got, err, tc.valid)
		}
	}
}

// After a restore, the name of a running pod's claim can belong to another claim.
func TestRefresh_KeepsThePersistentVolumeThatIsMounted(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
	p := pod(claimVolume("c"))
	check(t, r.Prepare(ctx, p))
	r.claim(t, "other", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
	claim := must(r.client.CoreV1().PersistentVolumeClaims("ns").Get(ctx, "c", metav1.GetOptions{}))
	claim.Spec.VolumeName = "pv-other"
	must(r.client.CoreV1().PersistentVolumeClaims("ns").Update(ctx, claim, metav1.UpdateOptions{}))
	check(t, r.Refresh(ctx, p))
	if got, _ := r.noted(p.UID, "v"); got.PV.Name != "pv-c" {
		t.Errorf("got %s for the next start of a container, want pv-c", got.PV.Name)
	}
}
