package intern_test

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/randfill"

	"github.com/tripod-cluster/tripod/internal/kube/intern"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

var tokenVolumeNames = []string{"kube-api-access-bcdfg", "kube-api-access-24567"}

// maskDecodedPod is the plain implementation of the masking. It reports whether it changed the pod.
func maskDecodedPod(pod *corev1.Pod) bool {
	i := slices.IndexFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Projected != nil && slices.Contains(tokenVolumeNames, v.Name) })
	if i < 0 || pod.Spec.NodeName == "" {
		return false
	}
	original := pod.Spec.Volumes[i].Name
	mask := func(name *string) {
		if *name == original {
			*name = intern.MaskedTokenVolume
		}
	}
	mask(&pod.Spec.Volumes[i].Name)
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	for _, c := range pod.Spec.EphemeralContainers {
		containers = append(containers, corev1.Container(c.EphemeralContainerCommon))
	}
	for _, c := range containers {
		for i := range c.VolumeMounts {
			mask(&c.VolumeMounts[i].Name)
		}
	}
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses, pod.Status.EphemeralContainerStatuses) {
		for i := range c.VolumeMounts {
			mask(&c.VolumeMounts[i].Name)
		}
	}
	return true
}

// Any string of these pods may equal the name of the token volume.
func TestDecodeMaskedPod_ChangesOnlyTheTokenVolumeName(t *testing.T) {
	texts := append([]string{"", "kube-api-access-longer", "kube-api-ACCESS-bcdfg"}, tokenVolumeNames...)
	fill := randfill.NewWithSeed(3).NilChance(0.2).NumElements(1, 2).Funcs(
		func(s *string, c randfill.Continue) { *s = texts[c.Intn(len(texts))] },
		func(v *corev1.VolumeSource, c randfill.Continue) {
			c.Fill([]any{&v.Projected, &v.Projected, &v.Secret, &v.Ephemeral}[c.Intn(4)])
		})
	var s intern.Objects
	masked := 0
	for i := range 300 {
		pod := &corev1.Pod{}
		fill.Fill(pod)
		want := decodedCopy(t, pod)
		want.ResourceVersion, want.ManagedFields = "1", []metav1.ManagedFieldsEntry{}
		if maskDecodedPod(want) {
			masked++
		}
		encoded := encodePods(t, pod, pod)
		if got, err := s.DecodeMaskedPod(encoded[0], "1"); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("pod %d: got %v, %v\nwant %v", i, err, got, want)
		}
		if !bytes.Equal(encoded[0], encoded[1]) {
			t.Fatalf("pod %d: the input was modified", i)
		}
	}
	if masked < 20 {
		t.Errorf("got %d bound pods with a token volume, want at least 20", masked)
	}
}

func TestDecodeMaskedPod_DamagedEncodings(t *testing.T) {
	var s intern.Objects
	r := rand.New(rand.NewPCG(4, 4))
	intact := encodePods(t, testpods.NewWorkload(4).Pod(0, 0, 0))[0]
	for i := range 2000 {
		damaged := bytes.Clone(intact)
		damaged[r.IntN(len(damaged))] ^= 1 << r.IntN(8)
		_, want := s.DecodePod(damaged, "1")
		if _, got := s.DecodeMaskedPod(damaged, "1"); (got == nil) != (want == nil) {
			t.Fatalf("pod %d: got the error %v, want %v", i, got, want)
		}
	}
}

func TestDecodeMaskedPod_ReplicasShareContainersAndVolumes(t *testing.T) {
	var s intern.Objects
	w := testpods.NewWorkload(4)
	var specs []corev1.PodSpec
	for _, raw := range encodePods(t, w.Pod(0, 0, 0), w.Pod(1, 1, 0)) {
		pod, err := s.DecodeMaskedPod(raw, "1")
		if err != nil {
			t.Fatal(err)
		}
		specs = append(specs, pod.Spec)
	}
	if a, b := specs[0], specs[1]; &a.Containers[0] != &b.Containers[0] || &a.Volumes[0] != &b.Volumes[0] {
		t.Error("got separate copies, want shared containers and volumes")
	}
}
