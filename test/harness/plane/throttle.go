package plane

import (
	"context"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/load"
)

// Throttle limits the process to a number of CPUs until ctx ends, by stopping it whenever it has used its share. It
// returns an error if the process has exited.
func (c *Process) Throttle(ctx context.Context, cpus float64) error {
	process, began := c.cmd.Process, time.Now()
	before, err := load.CPU(process.Pid)
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		used, err := load.CPU(process.Pid)
		if err != nil {
			return err
		}
		signal, pause := syscall.SIGCONT, 10*time.Millisecond
		if debt := time.Duration(float64(used-before)/cpus) - time.Since(began); debt > 0 {
			signal, pause = syscall.SIGSTOP, debt
		}
		if err := process.Signal(signal); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	return process.Signal(syscall.SIGCONT)
}
