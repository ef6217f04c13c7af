package job

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// A Job with a deadline of one hour gets that hour, even if the wall clock jumps.
func TestActiveDeadline_IgnoresClockJump(t *testing.T) {
	for _, jump := range []time.Duration{5 * time.Hour, 60 * 24 * time.Hour, -5 * time.Hour} {
		clock := runtimetest.NewClock(now)
		record := elapsed.New(clock)
		job := newJob(deadline(3600))
		job.Status.StartTime = &metav1.Time{Time: clock.Now()}
		reconcile := func(want time.Duration) {
			t.Helper()
			s := state{job: job, pods: parsePods(t, "a"), stripped: func(types.UID) bool { return false }, now: clock.Now(), since: record.Since}
			p := s.decide()
			if want == 0 != (len(p.delete) > 0) || p.again != want {
				t.Errorf("clock jump of %s: got %d deleted pods and a requeue after %s, want %s", jump, len(p.delete), p.again, want)
			}
		}
		reconcile(time.Hour)
		clock.Step(10 * time.Minute)
		clock.Jump(jump)
		reconcile(50 * time.Minute)
		clock.Jump(-jump)
		reconcile(50 * time.Minute)
		clock.Step(50 * time.Minute)
		reconcile(0)
	}
}

// The pod's finish time is a year in the future, because its node's clock is ahead.
func TestBackoff_NotExtendedWhenNodeClockIsAhead(t *testing.T) {
	clock := runtimetest.NewClock(now)
	record := elapsed.New(clock)
	pods := parsePods(t, "a:failed")
	pods[0].Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1, FinishedAt: metav1.NewTime(now.AddDate(1, 0, 0))}}}}
	reconcile := func() plan {
		return state{job: newJob(), pods: pods, stripped: func(types.UID) bool { return false }, now: clock.Now(), since: record.Since}.decide()
	}
	if p := reconcile(); len(p.create) != 0 || p.again != firstBackoff {
		t.Errorf("got %d created pods and a requeue after %s, want none and %s", len(p.create), p.again, firstBackoff)
	}
	clock.Step(firstBackoff)
	if p := reconcile(); len(p.create) != 1 {
		t.Error("want one replacement for the failed pod after the backoff")
	}
}
