package feature

import (
	"context"
	"errors"
	"math/rand/v2"
	"reflect"
	"time"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

const (
	applyRetryDelay = 15 * time.Second
	// reapplyInterval is how soon a deleted file of settings is restored.
	reapplyInterval = 5 * time.Minute
)

// Applier keeps the node in line with one field of the cluster's settings.
type Applier[T any] struct {
	Name string
	// Field returns nil while the value is unknown. The previous one then stays.
	Field func(nodefeed.Settings) *T
	// Apply must be idempotent. ErrRestart restarts noded. After another error, it is retried with the latest value.
	Apply func(context.Context, *T) error
	// Staggered delays each change by a random part of Node.ScaledInterval, so that the nodes do not all restart or renew
	// their certificates at once. The first value is not delayed.
	Staggered bool
	// IsHarmless, if it is set, exempts a change from that delay.
	IsHarmless func(next *T) bool
	// Wake, if it is set, makes the Applier call Field and Apply again. It does not shorten the delay of a change.
	Wake <-chan struct{}
}

// Task returns the task that runs the Applier on a node.
func (a Applier[T]) Task(n *Node) Task {
	return Task{Name: a.Name, Run: func(ctx context.Context) error { return a.run(ctx, n, n.Feed.Settings) }}
}

func (a Applier[T]) run(ctx context.Context, n *Node, latest func() (nodefeed.Settings, <-chan struct{})) error {
	var value *T
	var due <-chan time.Time
	var lastError string
	var isNew bool // value has not been applied yet
	for {
		settings, changed := latest()
		if next := a.Field(settings); next != nil && !reflect.DeepEqual(next, value) {
			var delay time.Duration
			if a.Staggered && value != nil && (a.IsHarmless == nil || !a.IsHarmless(next)) {
				delay = rand.N(n.ScaledInterval())
			}
			value, due, isNew = next, time.After(delay), true
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
			continue
		case <-a.Wake:
			if value != nil && !isNew {
				due = time.After(0)
			}
			continue
		case <-due:
			isNew = false
		}
		switch err := a.Apply(ctx, value); {
		case errors.Is(err, ErrRestart):
			return err
		case err == nil:
			due, lastError = time.After(reapplyInterval), ""
		default:
			if err.Error() != lastError && ctx.Err() == nil {
				n.Log.Warn("cannot apply the cluster's settings; retrying", "settings", a.Name, "err", err)
			}
			due, lastError = time.After(applyRetryDelay), err.Error()
		}
	}
}
