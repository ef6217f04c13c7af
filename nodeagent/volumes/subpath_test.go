package volumes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestSubPath_SpecialCasesOfKubelet(t *testing.T) {
	host := t.TempDir()
	requireNoErrors(t, os.Mkdir(host+"/..data", 0o700), os.WriteFile(host+"/..data/file", []byte("inside"), 0o600),
		os.Symlink(host+"/..data/file", host+"/absolute"), os.Symlink(filepath.Dir(host), host+"/outside"))
	for name, tc := range map[string]struct {
		mount v1.VolumeMount
		want  string // a part of the error, or empty if the mount is accepted
	}{
		"a name that begins with two dots":        {v1.VolumeMount{SubPath: "..data/file"}, ""},
		"an absolute link within the volume":      {v1.VolumeMount{SubPath: "absolute"}, ""},
		"an absolute link out of the volume":      {v1.VolumeMount{SubPath: "outside"}, unix.EXDEV.Error()},
		"an empty variable, not the whole volume": {v1.VolumeMount{SubPathExpr: "$(TENANT)"}, "no variable TENANT"},
	} {
		r, p := newRig(t), pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: host}}})
		tc.mount.Name, tc.mount.MountPath = "v", "/v"
		p.Spec.Containers[0].VolumeMounts[0] = tc.mount
		got, err := r.Mounts(t.Context(), p, &p.Spec.Containers[0], func(string) (string, bool) { return "", true })
		if tc.want != "" {
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s: got %v, want an error with %q", name, err, tc.want)
			}
		} else if err != nil || read(t, got[0].HostPath) != "inside" {
			t.Errorf("%s: got %v, %v, want the file in the volume", name, got, err)
		}
	}
}

// After a restore, the PVC name of a running pod can refer to a different PVC.
func TestRefresh_KeepsThePersistentVolumeThatIsMounted(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
	p := pod(claimVolume("c"))
	requireNoErrors(t, r.Prepare(ctx, p))
	r.claim(t, "other", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
	claim := must(r.client.CoreV1().PersistentVolumeClaims("ns").Get(ctx, "c", metav1.GetOptions{}))
	claim.Spec.VolumeName = "pv-other"
	must(r.client.CoreV1().PersistentVolumeClaims("ns").Update(ctx, claim, metav1.UpdateOptions{}))
	requireNoErrors(t, r.Refresh(ctx, p))
	if got, _ := r.savedBinding(p.UID, "v"); got.PV.Name != "pv-c" {
		t.Errorf("got %s for the next start of a container, want pv-c", got.PV.Name)
	}
}
