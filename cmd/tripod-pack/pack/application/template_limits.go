package application

import (
	"context"
	"fmt"
	"runtime/metrics"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	// maxTemplateCPUTime is not a time on the clock, so that a busy machine refuses no chart.
	maxTemplateCPUTime = 10 * time.Second
	maxTemplateMemory  = 1 << 30
	limitCheckInterval = 10 * time.Millisecond
)

// executeTemplates returns the result of execute, or an error as soon as it has taken too much time or memory, or ctx ends.
// A template cannot be interrupted, so it then continues until the program exits.
func executeTemplates(ctx context.Context, execute func() (map[string]string, error)) (map[string]string, error) {
	type result struct {
		files map[string]string
		err   error
	}
	const advice = "check their loops and includes, and the values that control them"
	done, memoryLimit, cpuLimit := make(chan result, 1), usedMemory()+maxTemplateMemory, usedCPUTime()+maxTemplateCPUTime
	go func() {
		files, err := execute()
		done <- result{files, err}
	}()
	check := time.Tick(limitCheckInterval)
	for {
		select {
		case r := <-done:
			return r.files, r.err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-check:
			if usedCPUTime() > cpuLimit {
				return nil, fmt.Errorf("%w: the chart's templates need more than %s of CPU time: %s", inputlimit.ErrExceeded, maxTemplateCPUTime, advice)
			}
			if usedMemory() > memoryLimit {
				return nil, fmt.Errorf("%w: the chart's templates need more than %d GiB of memory: %s",
					inputlimit.ErrExceeded, maxTemplateMemory>>30, advice)
			}
		}
	}
}

// usedCPUTime returns the CPU time of this process.
func usedCPUTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // It fails only for invalid arguments.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// usedMemory returns the bytes of this process's objects and stacks. Unlike runtime.ReadMemStats, it does not wait for a
// goroutine that is filling a large object.
func usedMemory() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() + samples[1].Value.Uint64()
}
