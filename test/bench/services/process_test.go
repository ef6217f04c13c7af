//go:build system

package services

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// proxyProcess is a running proxy.
type proxyProcess struct {
	t               *testing.T
	pid             int
	logFile         string
	exited          chan struct{}
	peakChildRSSMiB float64 // peak RSS of the largest observed child, in MiB
}

func startProcess(t *testing.T, args []string) *proxyProcess {
	p := &proxyProcess{t: t, logFile: filepath.Join(t.TempDir(), "log"), exited: make(chan struct{})}
	log, err := os.Create(p.logFile)
	must(t, err)
	defer log.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	p.pid = cmd.Process.Pid
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	t.Cleanup(p.stop)
	return p
}

func (p *proxyProcess) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// stop terminates the proxy and waits for its children too. A child in a long system call would slow down the next
// measurement.
func (p *proxyProcess) stop() {
	if !p.running() {
		return
	}
	children := p.children()
	_ = syscall.Kill(-p.pid, syscall.SIGTERM)
	<-p.exited
	for _, c := range children {
		for procStatusMiB(c, "VmRSS") > 0 {
			<-time.After(100 * time.Millisecond)
		}
	}
}

func procStatFields(pid int) []string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
}

func (p *proxyProcess) children() (pids []int) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", p.pid))
	for _, f := range files {
		b, _ := os.ReadFile(f)
		for _, w := range strings.Fields(string(b)) {
			pid, _ := strconv.Atoi(w)
			if pids = append(pids, pid); procStatusMiB(pid, "VmExe") != procStatusMiB(p.pid, "VmExe") { // otherwise the child has not called exec yet
				p.peakChildRSSMiB = max(p.peakChildRSSMiB, procStatusMiB(pid, "VmHWM"))
			}
		}
	}
	return pids
}

// describeChildren returns the command line and CPU time of each running child process.
func (p *proxyProcess) describeChildren() (out []string) {
	for _, pid := range p.children() {
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if stat := procStatFields(pid); len(stat) > 12 { // utime, stime: proc(5)
			out = append(out, fmt.Sprintf("%s(user %v, system %v)", strings.ReplaceAll(string(args), "\x00", " "), parseTicks(stat[11]), parseTicks(stat[12])))
		}
	}
	return out
}

func parseTicks(field string) time.Duration {
	ticks, _ := strconv.Atoi(field)
	return time.Duration(ticks) * 10 * time.Millisecond
}

// peakMemoryMiB returns the peak RSS of the proxy plus that of its largest observed child.
func (p *proxyProcess) peakMemoryMiB() float64 {
	return procStatusMiB(p.pid, "VmHWM") + p.peakChildRSSMiB
}

// procStatusMiB is a line of /proc/PID/status, in MiB.
func procStatusMiB(pid int, key string) (size float64) {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(b), key+":")
	_, _ = fmt.Sscan(rest, &size)
	return size / 1024
}

// cpuTime returns the CPU time of the proxy plus that of its exited children, which has a resolution of 10 ms.
func (p *proxyProcess) cpuTime() time.Duration {
	var own unix.Timespec
	must(p.t, unix.ClockGettime(int32(^p.pid<<3|2), &own)) // clock_getcpuclockid(3)
	total := time.Duration(own.Nano())
	for _, w := range procStatFields(p.pid)[13:15] { // cutime, cstime: proc(5)
		total += parseTicks(w)
	}
	return total
}

// awaitIdle waits until the proxy uses almost no CPU, or until the limit.
func (p *proxyProcess) awaitIdle(limit time.Duration) {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if p.idleFor(100 * time.Millisecond) {
			return
		}
	}
}

// idleFor waits for the period, and reports whether the proxy used under 2% of a CPU and has no child process.
func (p *proxyProcess) idleFor(period time.Duration) bool {
	before := p.cpuTime()
	<-time.After(period)
	return len(p.children()) == 0 && p.cpuTime()-before < period/50
}

func (p *proxyProcess) readLog() string {
	log, err := os.ReadFile(p.logFile)
	must(p.t, err)
	return string(log)
}

func (p *proxyProcess) logTail() string {
	log := p.readLog()
	return log[max(0, len(log)-4000):]
}
