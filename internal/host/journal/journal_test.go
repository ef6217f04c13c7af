package journal

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// logRecorder is a logger that buffers its output until drain is called.
type logRecorder struct {
	*slog.Logger
	mu  sync.Mutex
	out bytes.Buffer
}

func (j *logRecorder) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.out.Write(b)
}

func (j *logRecorder) takeOutput() (lines int, text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	defer j.out.Reset()
	return strings.Count(j.out.String(), "\n"), j.out.String()
}

func newLogRecorder(level slog.Level) *logRecorder {
	j := &logRecorder{}
	j.Logger = slog.New(Deduplicate(slog.NewTextHandler(j, &slog.HandlerOptions{Level: level})))
	return j
}

// everySecondFor calls f once per second for the duration d.
func everySecondFor(d time.Duration, f func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		f()
	}
}

func TestDeduplicate_LogsPersistentErrorEveryTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newLogRecorder(slog.LevelInfo)
		fail := func(peer string) func() {
			log := j.With("peer", peer)
			return func() { log.Error("failed to heartbeat to", "error", "refused") }
		}
		everySecondFor(9*time.Minute, fail("b"))
		if n, text := j.takeOutput(); n != 1 {
			t.Errorf("nine minutes of one error: got %d lines, want 1\n%s", n, text)
		}
		fail("c")()
		if n, _ := j.takeOutput(); n != 1 {
			t.Errorf("another peer: got %d lines, want 1", n)
		}
		everySecondFor(2*time.Minute, fail("b"))
		if n, text := j.takeOutput(); n != 1 || !strings.Contains(text, "repeated=600") {
			t.Errorf("after ten minutes: got %d lines, want 1 with repeated=600\n%s", n, text)
		}
		time.Sleep(quietPeriod + 2*time.Second)
		everySecondFor(time.Minute, fail("b"))
		if n, text := j.takeOutput(); n != 1 || strings.Contains(text, "repeated") {
			t.Errorf("after a quiet period: got %d lines, want 1 without a repeat count\n%s", n, text)
		}
	})
}

func TestDeduplicate_SuppressesErrorsOfSlowingRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newLogRecorder(slog.LevelInfo)
		began := time.Now()
		for pause := time.Second; time.Since(began) < time.Hour; pause = min(2*pause, 5*time.Minute) {
			j.Warn("will be retried", "key", "a/b", "failures", int(pause))
			time.Sleep(pause)
		}
		if n, text := j.takeOutput(); n > 6 {
			t.Errorf("got %d lines in an hour, want at most 6\n%s", n, text)
		}
	})
}

func TestDeduplicate_LogsDistinctMessages(t *testing.T) {
	j := newLogRecorder(slog.LevelInfo)
	for _, c := range []struct {
		what   string
		log    func()
		logged bool
	}{
		{"first occurrence", func() { j.Warn("not written", "error", errors.New("read tcp 10.0.0.1:40112->10.0.0.2:6443: reset")) }, true},
		{"from another port", func() { j.Warn("not written", "error", errors.New("read tcp 10.0.0.1:51000->10.0.0.2:6443: reset")) }, false},
		{"to another host", func() { j.Warn("not written", "error", errors.New("read tcp 10.0.0.1:51000->10.0.0.3:6443: reset")) }, true},
		{"another error", func() { j.Warn("not written", "error", errors.New("no space left on device")) }, true},
		{"higher level", func() { j.Error("not written", "error", errors.New("no space left on device")) }, true},
		{"with a pod", func() { j.Error("not written", "pod", "web-2", "error", errors.New("no space left on device")) }, true},
		{"with another pod", func() { j.Error("not written", "pod", "web-3", "error", errors.New("no space left on device")) }, true},
		{"in a group", func() {
			j.WithGroup("g").Error("not written", "pod", "web-3", "error", errors.New("no space left on device"))
		}, true},
		{"with durations", func() { j.Warn("waited 3.5s", "since", time.Now(), "for", time.Second, "tries", 1) }, true},
		{"with other durations", func() { j.Warn("waited 1m3.5s", "since", time.Now(), "for", time.Minute, "tries", 2) }, false},
		{"a request", func() { j.Error("timeout", "URI", "/readyz", "auditID", "94fd9aad-bc7e-404f-9040-11dd29541e64") }, true},
		{"another audit ID", func() { j.Error("timeout", "URI", "/readyz", "auditID", "9964f9da-f979-45fe-a459-196ffb5e8633") }, false},
		{"deduplication disabled", func() { j.ErrorContext(WithoutDeduplication(t.Context()), "not reloaded") }, true},
		{"deduplication disabled, repeated", func() { j.ErrorContext(WithoutDeduplication(t.Context()), "not reloaded") }, true},
		{"info", func() { j.Info("leading") }, true},
		{"info, repeated", func() { j.Info("leading") }, true},
	} {
		c.log()
		if n, text := j.takeOutput(); n > 0 != c.logged {
			t.Errorf("%s: got output %q, want logged=%t", c.what, text, c.logged)
		}
	}
}

func TestDeduplicate_SummarizesBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newLogRecorder(slog.LevelInfo)
		logBurst := func() {
			for i := range 100 { // noded has one logger per pod.
				j.With("from", "worker").With("pod", fmt.Sprintf("web-%d", i)).Warn("status not written", "error", "refused")
			}
		}
		everySecondFor(5*time.Minute, logBurst)
		n, text := j.takeOutput()
		if n != burstLimit+1 || !strings.Contains(text, "pod=web-99 error=refused others=89") {
			t.Errorf("got %d lines, want burstLimit and one summary\n%s", n, text)
		}
		for i := range burstLimit + 1 {
			j.Warn("status not written", "pod", fmt.Sprintf("db-%d", i), "error", "refused")
		}
		j.With("from", "another").Warn("status not written", "error", "refused")
		if n, text := j.takeOutput(); n != burstLimit+1 {
			t.Errorf("new burst: got %d lines, want burstLimit and one from the other component\n%s", n, text)
		}
	})
}

func TestDeduplicate_RepeatsAtDebugLevel(t *testing.T) {
	j := newLogRecorder(slog.LevelDebug)
	for range 5 {
		j.Error("refused")
	}
	if n, text := j.takeOutput(); n != 5 || strings.Count(text, "level=ERROR") != 1 || strings.Count(text, "level=DEBUG") != 4 {
		t.Errorf("got %d lines, want 1 error and 4 debug lines\n%s", n, text)
	}
}

func TestDeduplicate_BoundedMemory(t *testing.T) {
	h := Deduplicate(slog.DiscardHandler).(dedupHandler)
	for i := range 3 * maxTrackedMessages {
		h.history.recordAndDecideWhetherToLog(fmt.Sprint(i), "x", func(int) {})
	}
	if n := len(h.history.messages); n > maxTrackedMessages {
		t.Errorf("got %d tracked messages, want at most maxTrackedMessages", n)
	}
}

// captureStderr replaces standard error with a pipe. It returns the pipe's JOURNAL_STREAM value and a function that
// reads the next output.
func captureStderr(t *testing.T) (name string, next func() string) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr := os.Stderr
	os.Stderr = w
	t.Cleanup(func() { os.Stderr = stderr; r.Close(); w.Close() })
	var st syscall.Stat_t
	if err := syscall.Fstat(int(w.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%d:%d", st.Dev, st.Ino), func() string {
		got := make([]byte, 1000)
		n, err := r.Read(got)
		if err != nil {
			t.Fatal(err)
		}
		return string(got[:n])
	}
}

func TestNew_JournalPriority(t *testing.T) {
	name, next := captureStderr(t)
	for _, c := range []struct{ stream, want string }{
		{name, "<3>level=ERROR msg=\"a disk is full\" err=ENOSPC\n"},
		{"", "time="},
		{"8:1234", "time="}, // a service's child, whose output goes elsewhere
	} {
		t.Setenv("JOURNAL_STREAM", c.stream)
		New(slog.LevelInfo).Error("a disk is full", "error", "ENOSPC")
		if got := next(); !strings.HasPrefix(got, c.want) {
			t.Errorf("JOURNAL_STREAM=%q: got %q, want prefix %q", c.stream, got, c.want)
		}
	}
	t.Setenv("JOURNAL_STREAM", name)
	New(slog.LevelInfo).Info("leading")
	if got := next(); got != "<6>level=INFO msg=leading\n" {
		t.Errorf("got %q, want priority 6 and no time", got)
	}
}

func TestFail_ErrorPriority(t *testing.T) {
	name, next := captureStderr(t)
	err := errors.Join(errors.New("no name"), errors.New("no address"))
	for stream, want := range map[string]string{
		name: "<3>noded: no name\n<3>no address\n",
		"":   "noded: no name\nno address\n",
	} {
		t.Setenv("JOURNAL_STREAM", stream)
		Fail("noded", err)
		if got := next(); got != want {
			t.Errorf("JOURNAL_STREAM=%q: got %q, want %q", stream, got, want)
		}
	}
}
