//go:build cluster

package fleet

import (
	"context"
	"testing"
	"time"
)

// systemd stops and continues all processes at shutdown, and then waits for minutes if one of them is not reaped.
func TestIn_ReapsACommandThatWasStoppedAndContinued(t *testing.T) {
	f, ctx := scratch(t)
	if err := f.Up(ctx, 1); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if _, err := f.Sh(ctx, 1, `(while sleep 1 && kill -CONT $$; do :; done) >/dev/null 2>&1 & kill -STOP $$`); err != nil {
		t.Errorf("got %v, want the command to end", err)
	}
}
