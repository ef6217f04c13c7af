package benchpolicy

import (
	"bytes"
	"context"
	"fmt"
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

	"github.com/tripod-cluster/tripod/netpolicy/feed"
	"github.com/tripod-cluster/tripod/netpolicy/guard"
	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/plane"
)

const (
	kubeRouter        = "github.com/cloudnativelabs/kube-router/v2"
	kubeRouterVersion = "v2.1.0"
	// asOurs is the argument by which the test's program is our engine.
	asOurs = "engine"
)

func peerProgram() string {
	return filepath.Join(fleet.Top(), ".tripod", "plane", "kube-router-"+kubeRouterVersion)
}

// buildPeer builds it once, by a copy of go.mod: what only the peer needs is no part of this module.
func buildPeer() error {
	if _, err := os.Stat(peerProgram()); err == nil {
		return nil
	}
	c := exec.Command("sh", "-ec", `mkdir -p "${0%/*}"; cp go.mod "$0.mod"; cp go.sum "$0.sum"
		go mod edit -require "$1@$2" "$0.mod"
		go build -mod=mod -modfile "$0.mod" -ldflags '-s -w' -o "$0" "$1/cmd/kube-router"`, peerProgram(), kubeRouter, kubeRouterVersion)
	c.Dir = fleet.Top()
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("build kube-router: %w\n%s", err, out)
	}
	return nil
}

func (c *cluster) ours(t *testing.T) []string {
	return []string{"/proc/self/exe", asOurs, c.Kubeconfig(), t.TempDir()}
}

func (c *cluster) peer() []string {
	return []string{peerProgram(), "--run-firewall", "--run-router=false", "--run-service-proxy=false", "--kubeconfig", c.Kubeconfig(), "--hostname-override", plane.NodeName(0)}
}

// runOurs is the process of our engine. It ends with its first connection to the API.
func runOurs(kubeconfig, dir string) error {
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

// engine is a process that enforces policies.
type engine struct {
	pid  int
	stop func()
}

func start(t *testing.T, command []string) *engine {
	var log bytes.Buffer
	c := exec.Command(command[0], command[1:]...)
	c.Stderr, c.SysProcAttr = &log, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	must(t, c.Start())
	e := &engine{pid: c.Process.Pid, stop: sync.OnceFunc(func() {
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL) // it may have ended
		_ = c.Wait()
		if t.Failed() {
			t.Logf("%s said:\n%.4000s", command[0], &log)
		}
	})}
	t.Cleanup(e.stop)
	return e
}

// cpu is the processor time of the engine and of the programs that it called.
func (e *engine) cpu(t *testing.T) (sum time.Duration) {
	fields := stat(strconv.Itoa(e.pid))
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

// stat is what follows the name in /proc/PID/stat; nothing of a process that is gone.
func stat(pid string) []string {
	b, _ := os.ReadFile("/proc/" + pid + "/stat")
	return strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
}

// settle returns when the engine has taken no processor time for a moment, and waits for no program.
func (e *engine) settle(t *testing.T) {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		before := e.cpu(t)
		time.Sleep(200 * time.Millisecond)
		all, err := os.ReadDir("/proc")
		must(t, err)
		calls := slices.ContainsFunc(all, func(p os.DirEntry) bool {
			fields := stat(p.Name())
			return len(fields) > 1 && fields[1] == strconv.Itoa(e.pid)
		})
		if !calls && e.cpu(t) == before {
			return
		}
	}
	t.Fatal("the engine does not come to rest")
}
