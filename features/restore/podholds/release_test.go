package podholds

import (
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/restorehold"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var (
	restoredAt  = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	writerHold  = restorehold.Hold{Volumes: []string{"PVC a", "PVC b"}}
	versionHold = restorehold.Hold{Volumes: []string{"PVC a"}, Outdated: []string{"db:1"}, Newer: []string{"db:2"}, Since: metav1.NewTime(restoredAt)}
)

func writerPod(name, claim, image, label string) *corev1.Pod {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, Labels: map[string]string{label: "true"}},
		Spec: corev1.PodSpec{
			Volumes:    []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}}},
			Containers: []corev1.Container{{Name: "db", Image: image, VolumeMounts: []corev1.VolumeMount{{Name: "data"}}}},
		},
	}
	switch label {
	case restorehold.Gate:
		pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "example.com/other"}, {Name: restorehold.Gate}}
	case restorehold.StoppingLabel:
		pod.DeletionTimestamp = new(metav1.NewTime(restoredAt))
	}
	return pod
}

// syncOnce runs the first pass of a leader, and returns the cluster and its remaining holds.
func syncOnce(t *testing.T, holds []restorehold.Hold, objects ...runtime.Object) (*fake.Clientset, []restorehold.Hold) {
	t.Helper()
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	if err := restorehold.Set(namespace, holds); err != nil {
		t.Fatal(err)
	}
	client := fake.NewSimpleClientset(append(objects, namespace)...)
	if err := (&releaser{}).sync(t.Context(), client, []*corev1.Namespace{namespace}); err != nil {
		t.Fatal(err)
	}
	namespace, err := client.CoreV1().Namespaces().Get(t.Context(), "shop", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return client, restorehold.Of(namespace)
}

func TestProperty_Sync_ReleasesAPodExactlyWhenItIsSafe(t *testing.T) {
	property.Check(t, 200, func(rt *rapid.T) {
		claims := rapid.SampledFrom([]string{"a", "b"})
		claim, image := claims.Draw(rt, "claim"), rapid.SampledFrom([]string{"db:1", "db:2"}).Draw(rt, "image")
		objects, holds, wantHeld := []runtime.Object{writerPod("held", claim, image, restorehold.Gate)}, []restorehold.Hold{}, false
		if rapid.Bool().Draw(rt, "writer hold") {
			holds = append(holds, writerHold)
			if rapid.Bool().Draw(rt, "the writer exists") {
				other := claims.Draw(rt, "its claim")
				objects, wantHeld = append(objects, writerPod("writer", other, "db:2", restorehold.StoppingLabel)), other == claim
			}
		}
		if rapid.Bool().Draw(rt, "version hold") {
			holds, wantHeld = append(holds, versionHold), wantHeld || claim == "a" && image == "db:1"
		}
		client, remaining := syncOnce(t, holds, objects...)
		pod, err := client.CoreV1().Pods("shop").Get(t.Context(), "held", metav1.GetOptions{})
		if err != nil || restorehold.IsGated(pod) != wantHeld || (pod.Labels[restorehold.Gate] != "") != wantHeld || pod.Spec.SchedulingGates[0].Name != "example.com/other" {
			rt.Fatalf("got %v, %v, want it held: %t, with its other gate", pod, err, wantHeld)
		}
		if got := len(restorehold.Matching(remaining, &pod.Spec)) > 0; got != wantHeld {
			rt.Fatalf("got the holds %+v, want them to match a new pod: %t", remaining, wantHeld)
		}
	})
}

func TestSync_VersionHoldEndsWhenOnlyTheNewerVersionIsLeft(t *testing.T) {
	newer := func(created time.Duration, label string) *corev1.Pod {
		pod := writerPod("newer", "a", "db:2", label)
		pod.CreationTimestamp, pod.Status.Phase = metav1.NewTime(restoredAt.Add(created)), corev1.PodRunning
		return pod
	}
	const revision = appsv1.ControllerRevisionHashLabelKey
	for name, c := range map[string]struct {
		pods      []runtime.Object
		wantHolds int
	}{
		"applied again":              {[]runtime.Object{newer(time.Minute, revision)}, 0},
		"an outdated pod is left":    {[]runtime.Object{newer(time.Minute, revision), writerPod("old", "a", "db:1", restorehold.Gate)}, 1},
		"kept from before":           {[]runtime.Object{newer(-time.Minute, revision)}, 1},
		"a pod that inspects the PV": {[]runtime.Object{newer(time.Minute, "run")}, 1},
		"no pods":                    {nil, 1},
	} {
		if _, holds := syncOnce(t, []restorehold.Hold{versionHold}, c.pods...); len(holds) != c.wantHolds {
			t.Errorf("%s: got %+v, want %d holds", name, holds, c.wantHolds)
		}
	}
}

func TestSync_ReplacesTheHeldPodOfAnUpdatedStatefulSet(t *testing.T) {
	for name, c := range map[string]struct {
		revision    string
		partition   int32
		wantDeleted bool
	}{
		"same template":       {"old", 0, false},
		"newer template":      {"new", 0, true},
		"below the partition": {"new", 1, false},
	} {
		pod := writerPod("db-0", "a", "db:1", restorehold.Gate)
		pod.Labels[appsv1.ControllerRevisionHashLabelKey] = "old"
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", Controller: new(true)}}
		set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db"}, Status: appsv1.StatefulSetStatus{UpdateRevision: c.revision}}
		set.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: &c.partition}
		client, _ := syncOnce(t, []restorehold.Hold{versionHold}, pod, set)
		if _, err := client.CoreV1().Pods("shop").Get(t.Context(), pod.Name, metav1.GetOptions{}); apierrors.IsNotFound(err) != c.wantDeleted {
			t.Errorf("%s: got %v, want the pod deleted: %t", name, err, c.wantDeleted)
		}
	}
}

func TestSync_VisitsALastingHoldRarelyButNoticesItsEndAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := syncOnce(t, []restorehold.Hold{versionHold}, writerPod("held", "a", "db:1", restorehold.Gate))
		namespace, err := client.CoreV1().Namespaces().Get(t.Context(), "shop", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		r := &releaser{}
		requestsDuring := func(d time.Duration) int {
			client.ClearActions()
			for range d / syncInterval {
				time.Sleep(syncInterval)
				if err := r.sync(t.Context(), client, []*corev1.Namespace{namespace}); err != nil {
					t.Fatal(err)
				}
			}
			return len(client.Actions())
		}
		requestsDuring(time.Hour)
		if got := requestsDuring(time.Minute); got != 4 {
			t.Errorf("got %d requests in a minute, want two visits with two each", got)
		}
		if err := storeHolds(t.Context(), client, namespace, nil); err != nil {
			t.Fatal(err)
		}
		requestsDuring(syncInterval)
		if pod, err := client.CoreV1().Pods("shop").Get(t.Context(), "held", metav1.GetOptions{}); err != nil || restorehold.IsGated(pod) {
			t.Errorf("got %v, %v, want the pod released", pod, err)
		}
		requestsDuring(2 * lingerTime)
		if got := requestsDuring(time.Minute); got != 0 {
			t.Errorf("got %d requests without a hold, want none", got)
		}
	})
}
