package podholds

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/restorehold"
)

func TestHeldPodWarnings_OnlyForPodsThatWaitForAVersion(t *testing.T) {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	if err := restorehold.Set(namespace, []restorehold.Hold{writerHold, versionHold}); err != nil {
		t.Fatal(err)
	}
	for image, want := range map[string]int{"db:1": 1, "db:2": 0} {
		client := fake.NewSimpleClientset(writerPod("held", "a", image, restorehold.Gate))
		got, err := heldPodWarnings(t.Context(), client, []*corev1.Namespace{namespace})
		if err != nil || len(got) != want || strings.Count(fmt.Sprint(got), versionHold.ReleaseCommand("shop")) != want {
			t.Errorf("%s: got %v, %v, want %d warnings with the command", image, got, err, want)
		}
	}
}

func TestHeldPodWarnings_NameAWriterThatIsPastItsDeletionTime(t *testing.T) {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	if err := restorehold.Set(namespace, []restorehold.Hold{writerHold}); err != nil {
		t.Fatal(err)
	}
	for remaining, want := range map[time.Duration]int{time.Hour: 0, -time.Minute: 1} {
		pod := writerPod("writer", "a", "db:2", restorehold.StoppingLabel)
		pod.DeletionTimestamp.Time = time.Now().Add(remaining)
		got, err := heldPodWarnings(t.Context(), fake.NewSimpleClientset(pod), []*corev1.Namespace{namespace})
		if err != nil || len(got) != want || strings.Count(fmt.Sprint(got), "delete pod writer --force") != want {
			t.Errorf("%v left: got %v, %v, want %d warnings with the command", remaining, got, err, want)
		}
	}
}
