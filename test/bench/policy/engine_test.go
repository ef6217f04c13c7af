//go:build system

package policy

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy/feed"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/guard"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// engineArg is the argument that makes the test binary run Tripod's engine.
const engineArg = "engine"

func (c *cluster) tripodCommand(t *testing.T) []string {
	return []string{"/proc/self/exe", engineArg, c.Kubeconfig(), t.TempDir()}
}

// runTripodEngine runs Tripod's engine until its first API connection closes.
func runTripodEngine(kubeconfig, dir string) error {
	conf, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return err
	}
	conf.Impersonate = rest.ImpersonationConfig{UserName: "system:node:" + plane.NodeName(0), Groups: []string{"system:nodes"}}
	client, err := kubernetes.NewForConfig(conf)
	if err != nil {
		return err
	}
	g, err := guard.New(guard.Config{File: filepath.Join(dir, "policies.json"), Bridge: bridge, Log: slog.Default()})
	if err != nil {
		return err
	}
	ended := make(chan error)
	go func() { ended <- g.Run(context.Background()) }()
	go func() {
		ended <- feed.Follow(context.Background(), client.CoreV1().RESTClient().Get().AbsPath(feed.Path).Stream, g.Update)
	}()
	return <-ended
}

// engineProcess is a process that enforces policies.
type engineProcess struct {
	pid  int
	stop func()
}

func startEngine(t *testing.T, command []string) *engineProcess {
	var log bytes.Buffer
	c := exec.Command(command[0], command[1:]...)
	c.Stderr, c.SysProcAttr = &log, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	must(t, c.Start())
	e := &engineProcess{pid: c.Process.Pid, stop: sync.OnceFunc(func() {
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL) // it may have ended
		_ = c.Wait()
		if t.Failed() {
			t.Logf("%s said:\n%.4000s", command[0], &log)
		}
	})}
	t.Cleanup(e.stop)
	return e
}

// cpuTime returns the CPU time of the engine and its exited children.
func (e *engineProcess) cpuTime(t *testing.T) (sum time.Duration) {
	fields := procStatFields(strconv.Itoa(e.pid))
	if len(fields) < 15 || fields[0] == "Z" {
		t.Fatal("the engine has ended")
	}
	for _, f := range fields[11:15] { // utime, stime, cutime, cstime
		ticks, err := strconv.Atoi(f)
		must(t, err)
		sum += time.Duration(ticks) * 10 * time.Millisecond
	}
	return sum
}

// procStatFields returns the fields after the name in /proc/PID/stat, or none if the process is gone.
func procStatFields(pid string) []string {
	b, _ := os.ReadFile("/proc/" + pid + "/stat")
	return strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
}

// awaitIdle waits until the engine has used no CPU for 200 ms and has no child process.
func (e *engineProcess) awaitIdle(t *testing.T) {
	for deadline := time.Now().Add(stepTimeout); time.Now().Before(deadline); {
		before := e.cpuTime(t)
		time.Sleep(200 * time.Millisecond)
		all, err := os.ReadDir("/proc")
		must(t, err)
		calls := slices.ContainsFunc(all, func(p os.DirEntry) bool {
			fields := procStatFields(p.Name())
			return len(fields) > 1 && fields[1] == strconv.Itoa(e.pid)
		})
		if !calls && e.cpuTime(t) == before {
			return
		}
	}
	t.Fatal("the engine did not become idle")
}
