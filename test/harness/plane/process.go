package plane

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/bench/load"
)

// Process is one program that runs until it is stopped or the test ends.
type Process struct {
	Name string

	host    string
	program program
	args    []string

	earlierCPU time.Duration // of the processes that this one replaces

	cmd    *exec.Cmd
	log    string // file
	exited chan struct{}
	client *http.Client // of the debug address, an administrator's
	debug  string       // URL that metrics and profiles are below; empty: none
}

// start runs a program on a host, with its name and a /run of its own: controld has its sockets there.
func start(t testing.TB, h *host, p program, args ...string) *Process {
	t.Helper()
	log, err := os.CreateTemp(h.dir, p.name+"-*.log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	c := &Process{Name: p.name, host: h.name, program: p, args: args, log: log.Name(), exited: make(chan struct{})}
	line := append([]string{"unshare", "--mount", "--uts", "sh", "-c", `mount -t tmpfs tmpfs /run && hostname "$0" && exec "$@"`, h.name, p.path()}, args...)
	if h.netnsPath != "" {
		line = append([]string{"nsenter", "--net=" + h.netnsPath}, line...)
	}
	if h.cgroup != "" {
		line = append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, h.cgroup}, line...)
	}
	c.cmd = exec.Command(line[0], line[1:]...)
	c.cmd.Stdout, c.cmd.Stderr = log, log
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		// Pdeathsig is sent when the starting thread ends, and a dial in another network namespace ends the thread it gets.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- c.cmd.Start()
		_ = c.cmd.Wait()
		close(c.exited)
	}()
	if err := <-started; err != nil {
		t.Fatalf("start %s: %v", p.name, err)
	}
	t.Cleanup(func() {
		c.Stop()
		if t.Failed() {
			t.Logf("the log of %s on %s ends with:\n%s", c.Name, c.host, c.lastWords())
		}
	})
	return c
}

// Stop ends the process at once and returns when it has ended.
func (c *Process) Stop() {
	_ = c.cmd.Process.Kill() // it may have ended
	<-c.exited
}

// lastWords are the last lines of the log, and few of those that say the same of different things: what came before a flood
// of them is what matters.
func (c *Process) lastWords() string {
	b, err := os.ReadFile(c.log)
	if err != nil {
		return err.Error()
	}
	const most, alike = 30, 3
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	var said []string
	seen := map[string]int{}
	for _, line := range slices.Backward(lines) {
		kind := digits.ReplaceAllString(line[:min(len(line), 100)], "0")
		if seen[kind]++; seen[kind] <= alike {
			said = append(said, line)
		}
		if len(said) == most {
			break
		}
	}
	slices.Reverse(said)
	return strings.Join(said, "\n")
}

var digits = regexp.MustCompile(`[0-9]+`)

// CPU is the processor time that the process has taken.
func (c *Process) CPU(t testing.TB) time.Duration {
	t.Helper()
	d, err := load.CPU(c.cmd.Process.Pid)
	if err != nil {
		t.Fatalf("%s: %v\n%s", c.Name, err, c.lastWords())
	}
	return d
}

// Memory is the resident memory of the process in MiB.
func (c *Process) Memory(t testing.TB) float64 {
	t.Helper()
	m, err := load.Memory(c.cmd.Process.Pid, "VmRSS")
	if err != nil {
		t.Fatalf("%s: %v\n%s", c.Name, err, c.lastWords())
	}
	return m
}

// Live is the process's heap after a collection, with its stacks, in MiB.
func (c *Process) Live(t testing.TB) (sum float64) {
	t.Helper()
	b, err := c.Get(t.Context(), "/debug/pprof/heap?gc=1&debug=1")
	must(t, err)
	found := liveSizes.FindAllSubmatch(b, -1)
	if len(found) != 2 {
		t.Fatalf("the heap profile of %s has %d of its two sizes", c.Name, len(found))
	}
	for _, m := range found {
		n, err := strconv.ParseFloat(string(m[1]), 64)
		must(t, err)
		sum += n / (1 << 20)
	}
	return sum
}

var liveSizes = regexp.MustCompile(`(?m)^# (?:HeapAlloc|Stack) = ([0-9]+)`)

// Get reads a page of the process's debug address, such as /metrics.
func (c *Process) Get(ctx context.Context, page string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.debug+page, nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%s of %s: %w", page, c.Name, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.200s", resp.Status, b)
	}
	if err != nil {
		return nil, fmt.Errorf("%s of %s: %w", page, c.Name, err)
	}
	return b, nil
}

// await waits until f says nil, and fails the test when that takes long or the process ends before.
func (c *Process) await(t testing.TB, what string, f func(context.Context) error) {
	t.Helper()
	Await(t, what, func(ctx context.Context) error {
		select {
		case <-c.exited:
			t.Fatalf("%s exited during the wait for %s: %v\n%s", c.Name, what, c.cmd.ProcessState, c.lastWords())
		default:
		}
		return f(ctx)
	})
}

// patience is how long to wait for what must happen on a busy machine.
const patience = 5 * time.Minute

// Await waits until f says nil, and fails the test with what it said last when that takes more than minutes. ctx bounds
// one call.
func Await(t testing.TB, what string, f func(ctx context.Context) error) {
	t.Helper()
	poll.UntilNoError(t, patience, what, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		return f(ctx)
	}, poll.Every(20*time.Millisecond))
}
