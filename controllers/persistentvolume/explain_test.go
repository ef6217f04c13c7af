package persistentvolume

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// The explanation of a pending PVC says who has to act, and what the user can do.
func TestExplain_PendingPVC(t *testing.T) {
	local := class("local", "csi.example.com", storagev1.VolumeBindingWaitForFirstConsumer)
	immediate := class("soon", "csi.example.com", storagev1.VolumeBindingImmediate)
	for name, x := range map[string]struct {
		claim    *corev1.PersistentVolumeClaim
		existing []runtime.Object
		want, by string
	}{
		"unknown class":        {newClaim("c", ofStorageClass("standard")), []runtime.Object{immediate, local}, `class "standard", which does not exist: create it, or recreate the PVC with one of local, soon`, "you"},
		"cluster has no class": {newClaim("c", ofStorageClass("standard")), nil, `class "standard", which does not exist: create it`, "you"},
		"static volume":        {newClaim("c", ofStorageClass("")), []runtime.Object{local}, "manually created", "you"},
		"no pod":               {newClaim("c", ofStorageClass("local")), []runtime.Object{local}, "a pod that uses it", "you"},
		"pod with spec.nodeName": {newClaim("c", ofStorageClass("local")), []runtime.Object{local, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "default"}, Spec: corev1.PodSpec{NodeName: "n1",
			Volumes: []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "c"}}}}}}}, "p bypassed it with spec.nodeName", "you"},
		"a provisioner":         {newClaim("c", ofStorageClass("soon")), []runtime.Object{immediate}, "to create a volume", "provisioner csi.example.com"},
		"a volume that is gone": {newClaim("c", boundTo("v")), nil, "which it was bound to and which is gone: recreate the PV if its data still exists", "you"},
	} {
		t.Run(name, func(t *testing.T) {
			_, g := run(t, append(x.existing, x.claim)...)
			runtimetest.Eventually(t, func() string { // the controller's cache may be stale
				waits, err := g.Explain("persistentvolume", "default", "c")
				if err != nil || len(waits) != 1 || !strings.Contains(waits[0].For, x.want) || waits[0].By != x.by {
					return fmt.Sprintf("got %v, %v; want one entry with %q by %q", waits, err, x.want, x.by)
				}
				return ""
			})
		})
	}
}
