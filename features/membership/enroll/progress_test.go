package enroll

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWait_PrintsReadinessChecksOnlyOnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		var out strings.Builder
		err := wait(ctx, &out, "this peer", func(context.Context) (bool, string, error) {
			return false, "the Kubernetes API: checks fail: informer-sync", nil
		})
		if got, want := out.String(), "waiting for this peer (the Kubernetes API is starting), 5s\n"; got != want {
			t.Errorf("got the progress %q, want %q", got, want)
		}
		if err == nil || !strings.Contains(err.Error(), "informer-sync") {
			t.Errorf("got %v, want an error that names the failing check", err)
		}
	})
}
