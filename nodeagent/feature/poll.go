package feature

import (
	"context"
	"time"
)

// pollRetryDelay is the longest pause after one failed poll. Further failures get the usual interval, so that overloaded
// peers are not polled more often.
const pollRetryDelay = 30 * time.Second

// PollWithRetries calls poll until it returns an error or ctx ends. wake, which may be nil, ends a pause early.
func PollWithRetries(ctx context.Context, interval func() time.Duration, wake <-chan struct{}, poll func(context.Context) (retry bool, err error)) error {
	// The first polls follow each other quickly, because the Node may not be registered or cached yet.
	for pause, limit, failed := time.Second, time.Second, false; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-wake:
		case <-time.After(pause):
		}
		retry, err := poll(ctx)
		if err != nil {
			return err
		}
		limit = min(2*limit, interval())
		if pause = limit; retry && !failed {
			pause = min(limit, pollRetryDelay)
		}
		failed = retry
	}
}
