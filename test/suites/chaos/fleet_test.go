package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"
)

// expectExit checks the exit code of a run, and that its testbed is closed after it has ended.
func expectExit(t *testing.T, want int, run func(context.Context) error) {
	t.Helper()
	var events string
	closeTestbed := func(failed bool) error {
		events += fmt.Sprint("closed with failed=", failed)
		return nil
	}
	got := runInterruptibly(func(ctx context.Context) error {
		return runThenClose(closeTestbed, func() error {
			defer func() { events += "ended, " }()
			return run(ctx)
		})
	})
	if wantEvents := fmt.Sprint("ended, closed with failed=", want != 0); got != want || events != wantEvents {
		t.Errorf("got exit code %d and events %q, want %d and %q", got, events, want, wantEvents)
	}
}

func TestRun_ReturnsTheExitCodeOfTheCommand(t *testing.T) {
	for code, err := range []error{nil, errors.New("a simulated violation")} {
		expectExit(t, code, func(context.Context) error { return err })
	}
}

func TestRun_StopsTheCommandBeforeTheFleetOnSIGTERM(t *testing.T) {
	expectExit(t, 130, func(ctx context.Context) error {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Minute):
			return errors.New("the signal did not cancel the run")
		}
	})
}
