package sections

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// outageTimeout covers a restart of this peer and an election.
	outageTimeout = 2 * time.Minute
	retryInterval = time.Second
	maxAttempts   = 10
	// maxRefusals is above 1, because the loss of the leader during a request looks like a refusal.
	maxRefusals = 3
)

// runFunc is a part of a Step's Run.
type runFunc func(ctx context.Context, out io.Writer) error

// persist repeats an idempotent request that a restart of this peer or the loss of the leader may have cut short.
func persist(ctx context.Context, admin hostapi.Target, out io.Writer, send runFunc) error {
	for attempts, refusals := 1, 0; ; attempts++ {
		err := send(ctx, out)
		if _, refused := errors.AsType[*hostapi.StatusError](err); refused {
			refusals++
		}
		if isFinal(err) || refusals == maxRefusals || attempts == maxAttempts || !delay.Sleep(ctx, retryInterval) {
			return err
		}
		if !awaitQuorum(ctx, admin, out) {
			return fmt.Errorf("%w: see `controld status`, and run this command again", err)
		}
	}
}

func isFinal(err error) bool {
	_, failed := errors.AsType[*cephapi.FailedError](err)
	return err == nil || failed || errors.Is(err, ErrUnverified) || errors.Is(err, hostapi.ErrUnsupported)
}

func awaitQuorum(ctx context.Context, admin hostapi.Target, out io.Writer) bool {
	ctx, cancel := context.WithTimeout(ctx, outageTimeout)
	defer cancel()
	show := showChanges(out)
	return delay.Until(ctx, retryInterval, func() bool {
		_, err := hostapi.Call(ctx, admin, FactsRoute, hostapi.None{})
		if err != nil {
			show("waiting for this peer and a leader")
		}
		return err == nil
	})
}

// showChanges returns a function that prints a line unless it is the previous one.
func showChanges(out io.Writer) func(string) {
	last := ""
	return func(line string) {
		if line != last {
			last = line
			fmt.Fprintln(out, line)
		}
	}
}
