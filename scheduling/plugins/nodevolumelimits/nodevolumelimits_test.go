package nodevolumelimits

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// With preventPodSchedulingIfMissing, a CSI driver keeps pods with its volumes off nodes where it is not installed.
func TestFilter_NodeWithoutCSIDriver(t *testing.T) {
	class, yes, no := "c", true, false
	for _, c := range []struct {
		name    string
		prevent *bool
		driver  string // the driver that the node has
		text    string
	}{
		{"installed", &yes, "d", ""},
		{"missing, field true", &yes, "other", "d CSI driver is not installed on the node"},
		{"missing, field false", &no, "other", ""},
		{"missing, field unset", nil, "other", ""},
	} {
		c1 := schedtest.Cluster([]*corev1.Node{schedtest.Node("n", "1", "1Gi")})
		view := struct {
			*cluster.Cluster
			*schedtest.Objects
		}{c1, &schedtest.Objects{
			Claims:     map[string]*corev1.PersistentVolumeClaim{"default/a": {Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &class}}},
			Classes:    map[string]*storagev1.StorageClass{class: {Provisioner: "d"}},
			CSIDrivers: map[string]*storagev1.CSIDriver{"d": {Spec: storagev1.CSIDriverSpec{PreventPodSchedulingIfMissing: c.prevent}}},
			CSINodes:   map[string]*storagev1.CSINode{"n": {Spec: storagev1.CSINodeSpec{Drivers: []storagev1.CSINodeDriver{{Name: c.driver}}}}},
		}}
		check, _ := Plugin{}.Prepare(cluster.NewPod(schedtest.Pod("p", "", "", func(p *corev1.Pod) {
			p.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "a"}}}}
		})), view)
		got := ""
		if r := check.Fits(c1.Nodes()[0]); r != nil {
			got = r.Texts[0]
		}
		if got != c.text {
			t.Errorf("%s: got %q, want %q", c.name, got, c.text)
		}
	}
}
