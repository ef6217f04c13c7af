package kubelog

import (
	"bytes"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"

	"k8s.io/klog/v2"
)

// redirectToBuffer returns what klog logs during the test. A fatal message ends only its goroutine.
func redirectToBuffer(t *testing.T, level slog.Level) *bytes.Buffer {
	t.Helper()
	exit := klog.OsExit
	t.Cleanup(klog.CaptureState().Restore)
	t.Cleanup(func() { klog.OsExit = exit })
	klog.OsExit = func(int) { runtime.Goexit() }
	var out bytes.Buffer
	Redirect(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level}))
	return &out
}

func TestRedirect_LogsWhyALibraryExits(t *testing.T) {
	for name, exit := range map[string]func(...any){"Fatal": klog.Fatal, "Exit": klog.Exit} {
		// The second reason is hidden when it is an ordinary error.
		for _, reason := range []string{"the hook timed out", "the hook failed: etcdserver: no leader"} {
			t.Run(name+"/"+reason, func(t *testing.T) {
				out := redirectToBuffer(t, slog.LevelInfo)
				var wg sync.WaitGroup
				wg.Go(func() { exit(reason) })
				wg.Wait()
				if got := out.String(); !strings.Contains(got, "level=ERROR") || !strings.Contains(got, `error="`+reason+`" location=unstructured_test.go:`) {
					t.Errorf("the log is %q, want an error with the reason and its location", got)
				}
			})
		}
	}
}

func TestRedirect_LevelsOfUnstructuredMessages(t *testing.T) {
	for name, c := range map[string]struct {
		log           func(...any)
		message, want string
	}{
		"error":         {klog.Error, "item [1] is invalid", "ERROR"},
		"routine error": {klog.Error, "etcdserver: no leader", "DEBUG"},
		"warning":       {klog.Warning, "Skipping an API", "DEBUG"},
		"information":   {klog.Info, "Fetched [1] item", "DEBUG"},
	} {
		t.Run(name, func(t *testing.T) {
			out := redirectToBuffer(t, slog.LevelDebug)
			c.log(c.message)
			if want := "level=" + c.want + ` msg="` + c.message + "\"\n"; !strings.HasSuffix(out.String(), want) {
				t.Errorf("the log is %q, want it to end with %q", out, want)
			}
		})
	}
}
