package cli

import (
	"context"
	"fmt"
	"io"
	"time"
)

// detailInterval is how long a state must last before ShowDetail explains it.
const detailInterval = 30 * time.Second

// A Watcher paces the loop in which a command polls a long operation, and prints the progress. On a terminal, each line
// starts with the elapsed time.
type Watcher struct {
	// ScriptPrefix, if set, returns the start of each line without a terminal, where released output must not change.
	ScriptPrefix func(elapsed time.Duration) string

	out              io.Writer
	interval         time.Duration
	polled           bool
	state            string
	began, lastPrint time.Time
}

// Watch returns a Watcher that pauses for interval between polls.
func Watch(out io.Writer, interval time.Duration) *Watcher {
	return &Watcher{out: out, interval: interval, began: time.Now(), lastPrint: time.Now()}
}

// Next waits until the next poll is due, and returns false if ctx ends first. Its first call returns true at once.
func (w *Watcher) Next(ctx context.Context) bool {
	if !w.polled {
		w.polled = true
		return true
	}
	return w.Pause(ctx)
}

// Pause waits for one interval, and returns false if ctx ends first.
func (w *Watcher) Pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(w.interval):
		return true
	}
}

// Elapsed returns the time since Watch was called.
func (w *Watcher) Elapsed() time.Duration { return time.Since(w.began) }

// Show prints the state of the operation, unless it is empty or unchanged.
func (w *Watcher) Show(state string) {
	if state != "" && state != w.state {
		w.state = state
		w.print(state)
	}
}

// ShowDetail prints why the state lasts, if nothing has been printed for a while.
func (w *Watcher) ShowDetail(detail string) {
	if time.Since(w.lastPrint) > detailInterval {
		w.print("  " + detail)
	}
}

func (w *Watcher) print(line string) {
	w.lastPrint = time.Now()
	if IsTerminal(w.out) {
		line = ElapsedPrefix(w.Elapsed()) + line
	} else if w.ScriptPrefix != nil {
		line = w.ScriptPrefix(w.Elapsed()) + line
	}
	fmt.Fprintln(w.out, line)
}

// ElapsedPrefix returns the start of a progress line on a terminal.
func ElapsedPrefix(elapsed time.Duration) string { return fmt.Sprintf("%4.0fs ", elapsed.Seconds()) }
