package application

import (
	"context"
	"fmt"
	"runtime/metrics"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	maxTemplateTime     = 2 * time.Minute
	maxTemplateMemory   = 1 << 30
	memoryCheckInterval = 10 * time.Millisecond
)

// executeTemplates returns the result of execute, or an error as soon as it has taken too much time or memory, or ctx ends.
// A template cannot be interrupted, so it then continues until the program exits.
func executeTemplates(ctx context.Context, execute func() (map[string]string, error)) (map[string]string, error) {
	type result struct {
		files map[string]string
		err   error
	}
	const advice = "check their loops and includes, and the values that control them"
	done, memoryLimit := make(chan result, 1), usedMemory()+maxTemplateMemory
	go func() {
		files, err := execute()
		done <- result{files, err}
	}()
	timeout, check := time.After(maxTemplateTime), time.Tick(memoryCheckInterval)
	for {
		select {
		case r := <-done:
			return r.files, r.err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-timeout:
			return nil, fmt.Errorf("%w: the chart's templates run for more than %s: %s", inputlimit.ErrExceeded, maxTemplateTime, advice)
		case <-check:
			if usedMemory() > memoryLimit {
				return nil, fmt.Errorf("%w: the chart's templates need more than %d GiB of memory: %s",
					inputlimit.ErrExceeded, maxTemplateMemory>>30, advice)
			}
		}
	}
}

// usedMemory returns the bytes of this process's objects and stacks. Unlike runtime.ReadMemStats, it does not wait for a
// goroutine that is filling a large object.
func usedMemory() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() + samples[1].Value.Uint64()
}
