package coordinator

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func TestVolumes_FailsForAVolumeThatOnlyVeleroWouldSave(t *testing.T) {
	in, pod := newInventory("data"), newPod("db", "data")
	pod.Spec.Volumes[0].Name = "data"
	pod.Spec.Volumes = append(pod.Spec.Volumes,
		corev1.Volume{Name: "dump", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}},
		corev1.Volume{Name: "cache", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}},
		corev1.Volume{Name: "settings", VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{}}})
	pod.Annotations = map[string]string{veleroVolumesAnnotation: "data, dump,settings", "post.hook.restore.velero.io/command": "load"}
	outcomes := func() (text string) {
		in.pods = []*podtable.Row{podtable.FromPod(pod)}
		for _, v := range in.volumes() {
			text += fmt.Sprintf("%s=%s ", v.Name, v.Outcome)
		}
		return text
	}
	wantEqual(t, "outcomes", outcomes(), "data= db:dump=failed ")
	wantText(t, in.hookNotes(in.volumes()[0]), "does not run the Velero restore hooks of pod shop/db")
	pod.Annotations[sitebackup.ExcludeAnnotation] = "true"
	wantEqual(t, "outcomes after opting out", outcomes(), "data= ")
}
