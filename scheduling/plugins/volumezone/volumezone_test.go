package volumezone

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

func TestFilter_ZoneLabels(t *testing.T) {
	const zone, region = corev1.LabelTopologyZone, corev1.LabelTopologyRegion
	type labels = map[string]string
	for name, c := range map[string]struct {
		volume, node labels
		want         bool
	}{
		"same zone":             {labels{zone: "a"}, labels{zone: "a"}, true},
		"other zone":            {labels{zone: "a"}, labels{zone: "b"}, false},
		"one of several zones":  {labels{zone: "a__b"}, labels{zone: "b"}, true},
		"node without topology": {labels{zone: "a"}, nil, true},
		"node with region only": {labels{zone: "a"}, labels{region: "r"}, false},
		"empty label":           {labels{zone: ""}, labels{zone: "b"}, true},
	} {
		nodes := schedtest.Cluster([]*corev1.Node{schedtest.Node("n", "1", "1Gi", func(n *corev1.Node) { n.Labels = c.node })})
		view := struct {
			*cluster.Cluster
			*schedtest.Objects
		}{nodes, &schedtest.Objects{
			Claims: map[string]*corev1.PersistentVolumeClaim{"default/a": {Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "v"}}},
			PVs:    []*corev1.PersistentVolume{{ObjectMeta: metav1.ObjectMeta{Name: "v", Labels: c.volume}}},
		}}
		check, _ := Plugin{}.Prepare(cluster.NewPod(schedtest.Pod("p", "", "", func(p *corev1.Pod) {
			p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "a"}}}}
		})), view)
		if got := check == nil || check.Fits(nodes.Nodes()[0]) == nil; got != c.want {
			t.Errorf("%s: fits = %t, want %t", name, got, c.want)
		}
	}
}
