package podclass

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
)

// anyOf returns a selector with one term for each value.
func anyOf(key string, values ...string) *v1.NodeSelector {
	selector := &v1.NodeSelector{}
	for _, value := range values {
		selector.NodeSelectorTerms = append(selector.NodeSelectorTerms, v1.NodeSelectorTerm{
			MatchExpressions: []v1.NodeSelectorRequirement{{Key: key, Operator: v1.NodeSelectorOpIn, Values: []string{value}}},
		})
	}
	return selector
}

func statefulPod() *v1.Pod {
	return &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "db-0", Annotations: map[string]string{}, OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}}},
		Spec: v1.PodSpec{NodeName: "a", Volumes: []v1.Volume{{Name: "data", VolumeSource: v1.VolumeSource{
			PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
		}}}},
	}
}

func TestClassify_Reasons(t *testing.T) {
	type pod = *v1.Pod
	type pv = *v1.PersistentVolumeSpec
	tolerate := func(key string) func(pod, pv) {
		return func(p pod, _ pv) { p.Spec.Tolerations = []v1.Toleration{{Key: key, Operator: v1.TolerationOpExists}} }
	}
	podAffinity := func(s *v1.NodeSelector) func(pod, pv) {
		return func(p pod, _ pv) {
			p.Spec.Affinity = &v1.Affinity{NodeAffinity: &v1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: s}}
		}
	}
	volumeAffinity := func(s *v1.NodeSelector) func(pod, pv) {
		return func(_ pod, v pv) { v.NodeAffinity = &v1.VolumeNodeAffinity{Required: s} }
	}
	for name, c := range map[string]struct {
		change func(pod, pv)
		want   Reason
	}{
		"shared volume":           {func(pod, pv) {}, ""},
		"mirror pod":              {func(p pod, _ pv) { p.Annotations[v1.MirrorPodAnnotationKey] = "x" }, StaticPod},
		"DaemonSet":               {func(p pod, _ pv) { p.OwnerReferences[0].Kind = "DaemonSet" }, DaemonSet},
		"owner is no controller":  {func(p pod, _ pv) { p.OwnerReferences[0].Controller = nil }, NoController},
		"annotation":              {func(p pod, _ pv) { p.Annotations[fencing.Annotation] = fencing.Disabled }, OptedOut},
		"explicit toleration":     {tolerate(v1.TaintNodeOutOfService), ToleratesTaint},
		"toleration of any taint": {tolerate(""), ""},
		"node selector":           {func(p pod, _ pv) { p.Spec.NodeSelector = map[string]string{v1.LabelHostname: "a"} }, PinnedToNode},
		"affinity to one node":    {podAffinity(anyOf(v1.LabelHostname, "a")), PinnedToNode},
		"affinity to two nodes":   {podAffinity(anyOf(v1.LabelHostname, "a", "b")), ""},
		"local volume":            {func(_ pod, v pv) { v.Local = &v1.LocalVolumeSource{} }, LocalVolume},
		"volume of a local pool":  {volumeAffinity(anyOf("disks.tripod.dev/node", "a")), LocalVolume},
		"volume of a zone":        {volumeAffinity(anyOf(v1.LabelTopologyZone, "a")), ""},
		"Fibre Channel":           {func(_ pod, v pv) { v.FC = &v1.FCVolumeSource{} }, UnfilterableStorage},
		"RDMA":                    {func(_ pod, v pv) { v.MountOptions = []string{"hard,proto=rdma"} }, UnfilterableStorage},
		"local ephemeral volume": {func(p pod, v pv) {
			p.Spec.Volumes[0].VolumeSource = v1.VolumeSource{Ephemeral: &v1.EphemeralVolumeSource{}}
			v.Local = &v1.LocalVolumeSource{}
		}, ""},
	} {
		p, volume := statefulPod(), &v1.PersistentVolume{}
		c.change(p, &volume.Spec)
		got := Classify(p, func(_, _ string) *v1.PersistentVolume { return volume })
		if got.Reason != c.want || got.Exempt != (c.want != "") || got.Exempt != (got.Message != "") || got.Incomplete {
			t.Errorf("%s: got %+v, want the reason %q", name, got, c.want)
		}
	}
}

func TestClassify_UnknownVolumeIsFenced(t *testing.T) {
	if got := Classify(statefulPod(), nil); got != (Class{Incomplete: true}) {
		t.Errorf("got %+v, want a fenced pod and an incomplete decision", got)
	}
}
