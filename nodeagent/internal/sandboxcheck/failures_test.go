package sandboxcheck

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

func TestFailureTracker_NeedsSeveralRecentPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker FailureTracker
		failPods := func(situation string, wantProblem bool, pods ...types.UID) {
			t.Helper()
			for _, pod := range pods {
				tracker.Record(pod, errors.New("runc is missing"))
			}
			if got := tracker.Problem(); strings.Contains(got, "runc is missing") != wantProblem {
				t.Errorf("%s: got %q, want a problem: %t", situation, got, wantProblem)
			}
		}
		failPods("retries of two pods", false, "a", "a", "b", "b")
		failPods("a third pod", true, "c")
		tracker.Record("d", nil)
		failPods("after a success", false, "a")
		failPods("three pods again", true, "b", "c")
		time.Sleep(failureLifetime + time.Second)
		failPods("after the retries have ended", false)
	})
}
