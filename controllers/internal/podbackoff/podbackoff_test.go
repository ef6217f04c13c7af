package podbackoff

import (
	"slices"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/client-go/tools/record"
	testingclock "k8s.io/utils/clock/testing"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

type fixture struct {
	clock   *testingclock.FakeClock
	tracker *Tracker
	owner   appsv1.ReplicaSet
	pods    []*corev1.Pod
}

func newFixture() *fixture {
	clock := testingclock.NewFakeClock(time.Unix(1e9, 0))
	return &fixture{clock: clock, tracker: New(clock, &record.FakeRecorder{})}
}

// fail adds a new failed pod, and returns the delay of its replacement.
func (f *fixture) fail(edits ...func(*fixture, *corev1.Pod)) time.Duration {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uuid.NewUUID(), CreationTimestamp: metav1.NewTime(f.clock.Now())}}
	pod.Name, pod.Status.Phase = string(pod.UID), corev1.PodFailed
	for _, edit := range edits {
		edit(f, pod)
	}
	f.pods = append(f.pods, pod)
	if names, delay := f.tracker.Observe("key", &f.owner, &f.owner, podtable.FromPods(f.pods)); names.Has(pod.Name) {
		return delay
	}
	return 0
}

func TestDelay_DoublesUpToItsLimitAndIsReset(t *testing.T) {
	f := newFixture()
	var got []float64
	for range 12 {
		delay := f.fail()
		got = append(got, delay.Seconds())
		f.clock.Step(delay)
	}
	if want := []float64{0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300}; !slices.Equal(got, want) {
		t.Errorf("got delays of %v seconds, want %v", got, want)
	}
	f.clock.Step(61 * time.Second)
	if got := f.fail(); got != 0 {
		t.Errorf("got a delay of %v after a minute without failures, want none", got)
	}
}

func TestDelay_AppliesOnlyToEarlyFailuresOfTheSameSpec(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*fixture, *corev1.Pod)
		want time.Duration
	}{
		"a failure in the same round": {func(*fixture, *corev1.Pod) {}, time.Second},
		"a pending pod on a tainted node": {func(_ *fixture, p *corev1.Pod) {
			p.DeletionTimestamp, p.Status.Phase = &p.CreationTimestamp, corev1.PodPending
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.DisruptionTarget, Reason: "DeletionByTaintManager"}}
		}, time.Second},
		"a pod that a user deleted": {func(_ *fixture, p *corev1.Pod) { p.DeletionTimestamp = &p.CreationTimestamp }, 0},
		"an old pod":                {func(f *fixture, p *corev1.Pod) { p.CreationTimestamp.Time = f.clock.Now().Add(-time.Hour) }, 0},
		"a new spec":                {func(f *fixture, _ *corev1.Pod) { f.owner.Generation++ }, 0},
		"a new owner":               {func(f *fixture, _ *corev1.Pod) { f.owner.UID = "new" }, 0},
	} {
		f := newFixture()
		f.fail()
		f.fail()
		if got := f.fail(c.edit); got != c.want {
			t.Errorf("%s: got a delay of %v, want %v", name, got, c.want)
		}
	}
}
