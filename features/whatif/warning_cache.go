package whatif

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/whatif/report"
)

// reuseFactor is how long a result is reused, as a multiple of the time that it took. The leader therefore spends at
// most 5% of its time on these warnings, however often `controld status` runs.
const reuseFactor = 19

// warningCache runs one computation at a time, and only when a caller finds the last result expired.
type warningCache struct {
	compute func() ([]string, error)
	now     func() time.Time

	mu                  sync.Mutex
	running             chan struct{} // It is closed when the computation ends, and nil if none is running.
	messages            []string
	err                 error
	computedAt, expires time.Time
}

func (c *warningCache) get(ctx context.Context) (report.Warnings, error) {
	if done := c.refreshIfExpired(); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.computedAt.IsZero() {
		return report.Warnings{}, errors.New("the simulation is still running: try again in a few seconds")
	}
	return report.Warnings{Messages: append([]string{}, c.messages...), AgeSeconds: int64(c.now().Sub(c.computedAt) / time.Second)}, c.err
}

func (c *warningCache) refreshIfExpired() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil && !c.now().Before(c.expires) {
		c.running = make(chan struct{})
		go c.refresh(c.now())
	}
	return c.running
}

func (c *warningCache) refresh(began time.Time) {
	messages, err := c.compute()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages, c.err, c.computedAt = messages, err, c.now()
	if err == nil {
		c.expires = c.computedAt.Add(reuseFactor * c.computedAt.Sub(began))
	}
	close(c.running)
	c.running = nil
}
