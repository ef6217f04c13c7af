//go:build system

package differential

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// The StorageClasses have no provisioner. A claim's selector restricts it to the volumes of its history.
const (
	immediateClass = "immediate"
	lateClass      = "late"
)

func storageHistory(g *generator) {
	for range 3 {
		g.addSchedulerNode()
	}
	class := oneOf(g, immediateClass, lateClass)
	g.repeat(3, choice{1, func() { g.addVolume(class) }})
	g.addClaim(class)
	g.repeat(20,
		choice{4, func() { g.addVolume(class) }}, choice{5, func() { g.addClaim(class) }},
		choice{6, func() {
			pod := g.scheduledPod()
			pod.Spec.Volumes = []corev1.Volume{{Name: "data", PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: g.claimName()}}}
			g.addScheduledPod(pod)
		}},
		choice{2, func() { addDelete[*corev1.PersistentVolumeClaim](g, g.claimName()) }},
		choice{1, func() {
			addSet(g, g.claimName(), "resources/requests/storage", "5Gi", func(_ *run, c *corev1.PersistentVolumeClaim) bool { return c.Status.Phase == corev1.ClaimBound })
		}},
		choice{2, func() {
			// Upstream counts a PVC as unused as soon as a pod that has not started is deleted, and Tripod when it is gone.
			g.addPodAction("delete a pod", func(pod *corev1.Pod) bool { return isRunning(pod) || pod.Spec.NodeName == "" },
				func(r *run, pod twin[*corev1.Pod]) { remove(r, pod, metav1.DeleteOptions{}) })
		}},
		choice{3, g.addProgress},
		choice{1, func() {
			g.addVolumeAction("delete a volume", corev1.VolumeBound, func(r *run, volume twin[*corev1.PersistentVolume]) { remove(r, volume, metav1.DeleteOptions{}) })
		}},
		choice{2, func() {
			g.addVolumeAction("make a released volume available", corev1.VolumeReleased, func(r *run, volume twin[*corev1.PersistentVolume]) {
				patch(r, volume, types.MergePatchType, `{"spec":{"claimRef":null}}`)
			})
		}},
	)
}

func (g *generator) claimName() string { return oneOf(g, "claim-a", "claim-b") }

func newClaim(name, class string, gibibytes int32, mode corev1.PersistentVolumeAccessMode) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{Name: name, Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: &class, AccessModes: []corev1.PersistentVolumeAccessMode{mode},
		Selector:  &metav1.LabelSelector{MatchLabels: map[string]string{historyLabel: placeholder}},
		Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(fmt.Sprint(gibibytes, "Gi"))}},
	}}
}

func (g *generator) addClaim(class string) {
	claim := newClaim(g.claimName(), class, g.between(1, 2), oneOf(g, corev1.ReadWriteOnce, corev1.ReadWriteOnce, corev1.ReadWriteOncePod, corev1.ReadWriteMany))
	g.add("create PersistentVolumeClaim "+toJSON(claim), func(r *run) {
		// Two waiting claims would race for a new volume.
		if len(find(r, func(other *corev1.PersistentVolumeClaim) bool {
			return other.Name == claim.Name || class == immediateClass && other.Status.Phase == corev1.ClaimPending
		})) == 0 {
			r.create(claim)
			r.settle()
		}
	})
}

// addVolume adds a volume whose size differs from all others, so that one is the smallest that fits.
func (g *generator) addVolume(class string) {
	volume := &corev1.PersistentVolume{Name: g.uniqueName("volume"), Labels: map[string]string{historyLabel: placeholder}, Spec: corev1.PersistentVolumeSpec{
		StorageClassName:              class,
		PersistentVolumeReclaimPolicy: oneOf(g, corev1.PersistentVolumeReclaimRetain, corev1.PersistentVolumeReclaimRetain, corev1.PersistentVolumeReclaimDelete),
		Capacity:                      corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(fmt.Sprint(int(g.between(1, 3))*1024+len(g.steps), "Mi"))},
		AccessModes: oneOf(g,
			[]corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}, []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOncePod},
			[]corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce, corev1.ReadWriteMany},
		),
		VolumeMode: oneOf(g, nil, nil, nil, nil, nil, new(corev1.PersistentVolumeBlock)),
		Local:      &corev1.LocalVolumeSource{Path: "/data"},
		NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: zoneKey, Operator: corev1.NodeSelectorOpIn, Values: []string{oneOf(g, "east", "west")}}},
		}}}},
	}}
	addCreate(g, volume)
}

func (g *generator) addVolumeAction(text string, phase corev1.PersistentVolumePhase, act func(*run, twin[*corev1.PersistentVolume])) {
	n := g.IntN(1000)
	g.add(text, func(r *run) {
		for _, volume := range pick(find(r, func(v *corev1.PersistentVolume) bool { return v.Status.Phase == phase && v.DeletionTimestamp == nil }), n) {
			act(r, volume)
			r.settle(r.title(volume[ours]))
		}
	})
}
