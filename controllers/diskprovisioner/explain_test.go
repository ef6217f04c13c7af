package diskprovisioner

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func unschedulablePod(claims ...string) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "db"}, Status: corev1.PodStatus{Phase: corev1.PodPending,
		Conditions: []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable}}}}
	for _, c := range claims {
		p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: c}}})
	}
	return p
}

func TestExplain_TwoClaimsFitNoNodeTogether(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": 700 * mib})
	f.addClaim("data", "400Mi")
	f.addClaim("log", "400Mi")
	f.addToCaches(unschedulablePod("of-data", "of-log"))
	f.expectClaimExplanation("of-log", "pod db needs the volumes of claims of-data, of-log on one node, and for it no node has 800 MiB")
}

func TestExplain_PodIsPinnedToAFullNode(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": 300 * mib, "b": 1500 * mib})
	f.addBoundClaim("data", "400Mi", "a", 400*mib)
	f.addClaim("log", "400Mi")
	f.addToCaches(unschedulablePod("of-data", "of-log"))
	f.expectClaimExplanation("of-log", "must run on node a, which has the volume of its claim of-data; it needs 400 MiB more in pool default, and the node has 300 MiB")
}

func TestExplain_NodeSelectorExcludesNodesWithSpace(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": 300 * mib, "b": 1500 * mib})
	f.addClaim("data", "400Mi")
	pod := unschedulablePod("of-data")
	f.addToCaches(pod)
	f.expectClaimExplanation("of-data", "")
	pod.Spec.NodeSelector = map[string]string{corev1.LabelHostname: "a"}
	f.expectClaimExplanation("of-data", "by its node selector or affinity")
}

func TestExplain_MentionsOvercommitWhenOutOfSpace(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": gib})
	f.addClaim("data", "8Gi")
	f.addToCaches(unschedulablePod("of-data"))
	f.expectClaimExplanation("of-data", "overcommitRatio")
}

func TestExplain_ClaimWaitsForAPopulator(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": gib})
	f.addClaim("data", "1Mi").Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: new("example.com"), Kind: "Image", Name: "debian"}
	f.expectClaimExplanation("of-data", "a volume populator to fill it from Image debian")
}
