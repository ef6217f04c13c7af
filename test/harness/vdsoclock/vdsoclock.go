// Package vdsoclock gives a process an offset wall clock by patching its private copy of the vDSO, through which programs
// read the time. It changes neither the machine's clock, nor the monotonic clock, nor the timestamps of files.
package vdsoclock

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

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

// Patch gives a process that is stopped outside clock_gettime an offset, in whole seconds. It returns the address for
// SetOffset.
func Patch(pid int, offset time.Duration) (offsetAddr int64, err error) {
	at, err := findClockGettime(pid)
	if err != nil {
		return 0, err
	}
	offsetAddr = at + int64(len(clockGettimePatch))
	return offsetAddr, errors.Join(writeMemory(pid, at, clockGettimePatch), SetOffset(pid, offsetAddr, offset))
}

// SetOffset changes the offset of a patched process, which may be running.
func SetOffset(pid int, offsetAddr int64, offset time.Duration) error {
	return writeMemory(pid, offsetAddr, binary.LittleEndian.AppendUint64(nil, uint64(offset/time.Second)))
}

// PatchRunning is like Patch for a running process, which it stops briefly.
func PatchRunning(pid int, offset time.Duration) error {
	at, err := findClockGettime(pid)
	if err != nil {
		return err
	}
	for pause := time.Millisecond; pause < 2*time.Second; pause += pause / 2 {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			return err
		}
		time.Sleep(pause)
		safe := isStoppedOutside(pid, at, at+int64(len(clockGettimePatch))+8)
		if safe {
			_, err = Patch(pid, offset)
		}
		if err := errors.Join(err, syscall.Kill(pid, syscall.SIGCONT)); safe || err != nil {
			return err
		}
		time.Sleep(time.Millisecond)
	}
	return fmt.Errorf("process %d did not stop outside clock_gettime", pid)
}

// isStoppedOutside reports whether every thread is stopped at an instruction outside the given addresses.
func isStoppedOutside(pid int, from, to int64) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // The pattern is valid.
	for _, thread := range threads {
		// If a thread has just exited, the files are empty, and the caller tries again.
		status, _ := os.ReadFile(thread + "/status")
		registers, _ := os.ReadFile(thread + "/syscall")
		lastField := registers[bytes.LastIndexByte(registers, ' ')+1:]
		counter, err := strconv.ParseInt(string(bytes.TrimSpace(lastField)), 0, 64)
		if err != nil || !bytes.Contains(status, []byte("State:\tT")) || from <= counter && counter < to {
			return false
		}
	}
	return true
}

func writeMemory(pid int, at int64, b []byte) error {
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
