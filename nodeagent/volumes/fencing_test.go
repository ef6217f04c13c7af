package volumes

import (
	"os"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestLastingCSIVolumes_FailsForWhatItCannotSee(t *testing.T) {
	m := &Manager{root: t.TempDir(), KubeletPods: t.TempDir()}
	for name, owners := range map[string][]metav1.OwnerReference{"data": nil, "ephemeral": {{UID: "pod", Controller: new(true)}}} {
		pv := &v1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}}
		pv.Spec.CSI = &v1.CSIPersistentVolumeSource{}
		requireNoErrors(t, m.saveBinding("pod", name, pvcBinding{pv, &v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{OwnerReferences: owners}}}))
	}
	if got, err := m.LastingCSIVolumes("pod"); err != nil || len(got) != 1 || got[0].Name != "data" {
		t.Errorf("got %v, %v, want only the volume data", got, err)
	}
	dir := m.kubeletDir("pod").path("volumes", csiPlugin, "data")
	requireNoErrors(t, os.MkdirAll(dir, 0o700), os.Symlink("/gpfs/data", dir+"/mount"))
	if _, err := m.LastingCSIVolumes("pod"); err == nil {
		t.Error("got no error for a volume that is a symbolic link")
	}
	requireNoErrors(t, os.WriteFile(m.checkpointFile("pod", "data"), nil, 0o600))
	if _, err := m.LastingCSIVolumes("pod"); err == nil {
		t.Error("got no error for a damaged checkpoint")
	}
}
