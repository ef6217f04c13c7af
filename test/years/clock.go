package main

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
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

// clockGettimePatch is x86-64 code that makes the clock_gettime system call and adds the offset, in seconds, for
// CLOCK_REALTIME (0).
var clockGettimePatch = []byte{
	0xb8, 0xe4, 0, 0, 0, // mov eax, 228
	0x0f, 0x05, // syscall
	0x85, 0xff, // test edi, edi
	0x75, 0x0a, // jnz to ret
	0x48, 0x8b, 0x0d, 6, 0, 0, 0, // mov rcx, [offset]
	0x48, 0x01, 0x0e, // add [rsi], rcx
	0xc3, // ret
	0, 0, // the offset follows, at 24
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
		if err := c.writeProcessMemory(pid, at, c.encodedOffset()); err != nil && isAlive(pid) {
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

func (c *offsetClock) encodedOffset() []byte {
	return binary.LittleEndian.AppendUint64(nil, uint64(c.forwardOffset/time.Second))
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
		at, err = findClockGettime(pid)
	}
	if err == nil {
		err = c.writeProcessMemory(pid, at, append(bytes.Clone(clockGettimePatch), c.encodedOffset()...))
	}
	if err == nil {
		err = syscall.PtraceDetach(pid)
	}
	if err != nil {
		_ = cmd.Process.Kill()
		return nil, fmt.Errorf("give %s a clock: %w", cmd.Path, err)
	}
	c.offsetAddrByPID[pid] = at + int64(len(clockGettimePatch))
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.offsetAddrByPID, pid)
	}, nil
}

func (*offsetClock) writeProcessMemory(pid int, at int64, b []byte) error {
	f, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(b, at)
	return err
}

// findClockGettime finds clock_gettime in a process's vDSO.
func findClockGettime(pid int) (int64, error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if !strings.HasSuffix(line, "[vdso]\n") {
			continue
		}
		from, to, _ := strings.Cut(strings.Fields(line)[0], "-")
		start, err1 := strconv.ParseInt(from, 16, 64)
		end, err2 := strconv.ParseInt(to, 16, 64)
		if err := errors.Join(err1, err2); err != nil {
			return 0, err
		}
		f, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
		if err != nil {
			return 0, err
		}
		defer f.Close()
		page := make([]byte, end-start)
		if _, err := f.ReadAt(page, start); err != nil {
			return 0, err
		}
		e, err := elf.NewFile(bytes.NewReader(page))
		if err != nil {
			return 0, err
		}
		symbols, err := e.DynamicSymbols()
		if err != nil {
			return 0, err
		}
		for _, s := range symbols {
			if s.Name == "__vdso_clock_gettime" && e.Machine == elf.EM_X86_64 && s.Size >= uint64(len(clockGettimePatch)+8) {
				return start + int64(s.Value), nil
			}
		}
	}
	return 0, errors.New("this kernel has no clock_gettime for x86-64 in its vDSO that can be replaced")
}
