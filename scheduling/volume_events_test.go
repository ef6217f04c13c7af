package scheduling

import (
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/volume"

	. "github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// volumeSteps returns what a user and the controllers do for the pod p with the PVC c. Each call returns when the
// scheduler has nothing left to do but wait.
func volumeSteps(t *testing.T, mode storagev1.VolumeBindingMode) (*rig, func(step string)) {
	class := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "made"}, Provisioner: "disks.example.com", VolumeBindingMode: &mode}
	r := start(t, Node("a", "4", "8Gi"), class)
	claims, size := r.client.CoreV1().PersistentVolumeClaims("default"), corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
	updateClaim := func(change func(*corev1.PersistentVolumeClaim)) error {
		claim, err := claims.Get(t.Context(), "c", metav1.GetOptions{})
		if err != nil {
			return err
		}
		change(claim)
		claim.ResourceVersion += "1"
		_, err = claims.Update(t.Context(), claim, metav1.UpdateOptions{})
		return err
	}
	return r, func(step string) {
		t.Helper()
		var err error
		switch step {
		case "pod":
			r.create(t, Pod("p", "1", "1Gi", func(p *corev1.Pod) {
				p.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "c"}}}}
			}))
		case "claim":
			_, err = claims.Create(t.Context(), &corev1.PersistentVolumeClaim{
				ObjectMeta: metav1.ObjectMeta{Name: "c", UID: "uid-c"},
				Spec:       corev1.PersistentVolumeClaimSpec{StorageClassName: &class.Name, Resources: corev1.VolumeResourceRequirements{Requests: size}},
			}, metav1.CreateOptions{})
		case "volume":
			_, err = r.client.CoreV1().PersistentVolumes().Create(t.Context(), &corev1.PersistentVolume{
				ObjectMeta: metav1.ObjectMeta{Name: "v"},
				Spec:       corev1.PersistentVolumeSpec{StorageClassName: class.Name, Capacity: size, ClaimRef: &corev1.ObjectReference{Namespace: "default", Name: "c", UID: "uid-c"}},
			}, metav1.CreateOptions{})
		case "bind":
			err = updateClaim(func(c *corev1.PersistentVolumeClaim) {
				c.Spec.VolumeName = "v"
				metav1.SetMetaDataAnnotation(&c.ObjectMeta, volume.AnnBindCompleted, "yes")
			})
		case "refuse":
			err = updateClaim(func(c *corev1.PersistentVolumeClaim) { delete(c.Annotations, volume.AnnSelectedNode) })
		case "delete":
			err = claims.Delete(t.Context(), "c", metav1.DeleteOptions{})
		default:
			t.Fatalf("unknown step %q", step)
		}
		if err != nil {
			t.Fatalf("%s: %v", step, err)
		}
		synctest.Wait()
	}
}

// No step of scheduling waits for a timer when its input has arrived. The clock of these tests stands still, so a poll or
// a backoff would leave the pod pending. The informers may deliver the objects in any order.
func TestNewClaim_BindsThePodWithoutATimer(t *testing.T) {
	orders := []string{
		"pod claim volume bind", "pod claim bind volume", "pod volume claim bind", "volume pod claim bind",
		"claim pod volume bind", "claim pod bind volume", "claim volume pod bind", "volume claim pod bind",
		"claim bind pod volume", "claim bind volume pod", "claim volume bind pod", "volume claim bind pod",
	}
	for _, mode := range []storagev1.VolumeBindingMode{storagev1.VolumeBindingImmediate, storagev1.VolumeBindingWaitForFirstConsumer} {
		for _, order := range orders {
			t.Run(string(mode)+"/"+order, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r, do := volumeSteps(t, mode)
					for step := range strings.FieldsSeq(order) {
						if r.binds["p"] > 0 {
							t.Fatalf("got a binding before the step %q, want none", step)
						}
						do(step)
					}
					if p := r.pod(t, "p"); p.Spec.NodeName != "a" {
						t.Errorf("got a pending pod with the conditions %v, want it on node a", p.Status.Conditions)
					}
					if left := r.objects.channelsByKey; len(left) > 0 {
						t.Errorf("got the subscriptions %v, want none", left)
					}
				})
			})
		}
	}
}

func TestNewClaim_ReportsAFailureWithoutATimer(t *testing.T) {
	for step, want := range map[string]string{"refuse": "failed on node a", "delete": "is gone"} {
		synctest.Test(t, func(t *testing.T) {
			r, do := volumeSteps(t, storagev1.VolumeBindingWaitForFirstConsumer)
			do("claim")
			do("pod")
			do(step)
			if got := r.pod(t, "p").Status.Conditions; len(got) != 1 || !strings.Contains(got[0].Message, want) {
				t.Errorf("%s: got the conditions %v, want one with %q", step, got, want)
			}
		})
	}
}
