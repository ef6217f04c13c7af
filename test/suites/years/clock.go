package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/vdsoclock"
)

// offsetClock gives unmodified programs an adjustable wall clock, at full speed and without changing the machine's
// clock. Go programs read the time through the vDSO, so offsetClock patches the vDSO of the processes that it starts to
// add an offset. The monotonic clock, which drives timers, is unchanged, as on a host whose clock is stepped. File
// timestamps also use the machine's clock.
type offsetClock struct {
	mu              sync.Mutex
	forwardOffset   time.Duration
	offsetAddrByPID map[int]int64 // the address of the offset in each process, by PID
}

// now returns the current time plus the offset.
func (c *offsetClock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.forwardOffset)
}

// advance moves the clock forward by d in every running process.
func (c *offsetClock) advance(d time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forwardOffset += d
	for pid, at := range c.offsetAddrByPID {
		if err := vdsoclock.SetOffset(pid, at, c.forwardOffset); err != nil && isAlive(pid) {
			return fmt.Errorf("set the clock of process %d: %w", pid, err)
		}
	}
	return nil
}

// isAlive reports whether a process still has an address space.
func isAlive(pid int) bool {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	return err == nil && len(maps) > 0
}

// start starts a program that uses this clock from its first instruction. The caller must call release after the
// program exits.
func (c *offsetClock) start(cmd *exec.Cmd) (release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	runtime.LockOSThread() // only the thread that started a traced process can detach from it
	defer runtime.UnlockOSThread()
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Ptrace = true // it stops before its first instruction
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	pid := cmd.Process.Pid
	var status syscall.WaitStatus
	if _, err = syscall.Wait4(pid, &status, 0, nil); err == nil && !status.Stopped() {
		err = errors.New("it did not stop at its start")
	}
	var at int64
	if err == nil {
		at, err = vdsoclock.Patch(pid, c.forwardOffset)
	}
	if err == nil {
		err = syscall.PtraceDetach(pid)
	}
	if err != nil {
		_ = cmd.Process.Kill()
		return nil, fmt.Errorf("give %s a clock: %w", cmd.Path, err)
	}
	c.offsetAddrByPID[pid] = at
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.offsetAddrByPID, pid)
	}, nil
}
