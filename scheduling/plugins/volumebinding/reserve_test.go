package volumebinding

import (
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func staticPV(name string, gib int, labels map[string]string) *corev1.PersistentVolume {
	return &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}, Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeAvailable},
		Spec: corev1.PersistentVolumeSpec{StorageClassName: "manual", Capacity: gibibytes(gib)}}
}

func TestFilter_MatchesTheSmallestClaimFirst(t *testing.T) {
	v, ssd := newStorageView(), map[string]string{"disk": "ssd"}
	v.PVs = []*corev1.PersistentVolume{staticPV("ssd", 10, ssd), staticPV("hdd", 20, nil)}
	v.addClaim("data", "manual", "10Gi")
	v.addClaim("log", "manual", "5Gi").Spec.Selector = &metav1.LabelSelector{MatchLabels: ssd}
	v.wantFeasibleNodes(t, podWithClaims("data", "log"), "large", "small")
}

// The write is undone so quickly that the cache never shows it to Commit.
func TestCommit_FailsAtOnceWhenItsWriteIsUndone(t *testing.T) {
	for _, c := range []struct{ class, cached, want string }{
		{"local", "12", "provisioning for persistentvolumeclaim default/a failed"},
		{"manual", "12", "is no longer bound to persistentvolumeclaim default/a"},
		{"local", "10", "not bound yet"}, // the cache only lags
		{"manual", "10", "not bound yet"},
	} {
		synctest.Test(t, func(t *testing.T) {
			v, client := newStorageView(), fake.NewClientset()
			v.PVs = []*corev1.PersistentVolume{staticPV("v", 1, nil)}
			claim := v.addClaim("a", c.class, "100Mi")
			claim.UID, claim.ResourceVersion, v.PVs[0].ResourceVersion = "a", c.cached, c.cached
			client.PrependReactor("*", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
				if a.GetVerb() == "patch" {
					return true, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{ResourceVersion: "11"}}, nil
				}
				return true, &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{ResourceVersion: "11"}}, nil
			})
			r, err := Plugin{Timeout: 600}.Reserve(podWithClaims("a"), v.Nodes()[0], v)
			if err != nil {
				t.Fatal(err)
			}
			if err := r.Commit(t.Context(), client); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("class %s, cached version %s: got %v, want %q", c.class, c.cached, err, c.want)
			}
		})
	}
}
