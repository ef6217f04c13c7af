package fencingguest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/freezer"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// connectedFile exists while the simulated control plane and witness answer.
const connectedFile = "/run/connected"

type simulatedCluster struct{}

func (simulatedCluster) Peers() []string { return nil }

func (simulatedCluster) Sync(_ context.Context, req fencing.SyncRequest) (fencing.SyncResponse, error) {
	_, err := os.Stat(connectedFile)
	return fencing.SyncResponse{Enabled: true, Lease: fencing.Lease{
		ID: "lease", State: fencing.Active, Holder: req.Holder, Sequence: req.Sequence, Armed: req.Armed,
		Witnesses: []fencing.WitnessRef{{Node: "witness"}}, WitnessVersion: 1,
	}}, err
}

func (simulatedCluster) Renew(context.Context, fencing.WitnessRef, string) (bool, error) {
	_, err := os.Stat(connectedFile)
	return err == nil, err
}

func uptime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // It cannot fail for this clock.
	return time.Duration(now.Nano())
}

// runAgent is the fencing agent with the real packet filter, freezer and watchdog.
func runAgent() error {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	filter, err := packetfilter.New()
	if err != nil {
		return err
	}
	listener, err := net.Listen("unix", agentapi.Socket)
	if err != nil {
		return err
	}
	agent := fencingagent.New(fencingagent.Config{
		RuntimeDir: agentapi.RuntimeDir, Now: uptime, Network: simulatedCluster{}, Log: slog.Default(), Filter: filter,
		Timers: new(packetfilter.Timers), Freezer: freezer.New(freezer.Root), Watchdog: watchdog.New(watchdog.Auto, agentapi.RuntimeDir),
	})
	go func() { _ = http.Serve(listener, agent.Handler()) }()
	agent.Run(ctx)
	return nil
}

// The guest's clock counts instructions, so the times in this test do not depend on the load of the machine.
func TestWatchdog_ResetsOnlyIfTheAgentHangs(t *testing.T) {
	const cgroup = "/kubepods/poddb"
	server, client := netip.MustParseAddrPort(serverIP+":2049"), agentapi.NewClient(agentapi.Socket)
	addServerAddress(t)
	must(t, os.MkdirAll(freezer.Root+cgroup, 0o755))
	must(t, os.MkdirAll(agentapi.RuntimeDir, 0o700))
	writeFile(t, connectedFile, "")
	writeFile(t, "/proc/sys/kernel/printk", "4") // The console must show softdog's last message.

	awaitLease := func() (status agentapi.Status) {
		poll.UntilNoError(t, time.Minute, "the lease is armed, with a watchdog", func() (err error) {
			status, err = client.SetWorkloads(t.Context(), agentapi.Workloads{Enabled: true, Pods: []agentapi.Pod{{UID: "db", Cgroup: cgroup, Storage: []netip.AddrPort{server}}}})
			if err == nil && (!status.Armed || status.Blocked || status.Watchdog == "") {
				err = fmt.Errorf("the status is %+v", status)
			}
			return err
		}, poll.Every(250*time.Millisecond))
		return status
	}
	start := func() *exec.Cmd {
		must(t, os.RemoveAll(agentapi.Socket))
		agent := child("agent")
		must(t, agent.Start())
		awaitLease()
		return agent
	}
	// survive waits until a watchdog that is not fed would have fired, and then checks the state of the host.
	survive := func(event, want string) {
		time.Sleep(watchdog.MaxTimeout + time.Second)
		read := func(path string) string {
			data, err := os.ReadFile(path)
			must(t, err)
			return strings.TrimSpace(string(data))
		}
		got := fmt.Sprintf("watchdog=%s frozen=%s blocked=%v", read("/sys/class/watchdog/watchdog0/state"), read(freezer.Root+cgroup+"/cgroup.freeze"), blocked(t, server))
		if got != want {
			t.Fatalf("after %s: got %s, want %s", event, got, want)
		}
		t.Logf("no reset after %s: %s", event, got)
	}

	agent := start()
	must(t, agent.Process.Signal(unix.SIGTERM))
	must(t, agent.Wait())
	survive("a stop with an armed lease", "watchdog=inactive frozen=0 blocked=true")

	agent = start()
	must(t, agent.Process.Kill())
	_ = agent.Wait() // It reports the signal.
	agent = start()
	survive("a crash and a restart", "watchdog=active frozen=0 blocked=false")

	must(t, os.Remove(connectedFile))
	time.Sleep(fencing.Duration)
	survive("an expiry that the agent enforces", "watchdog=active frozen=1 blocked=true")

	writeFile(t, connectedFile, "")
	survive("a renewal", "watchdog=active frozen=0 blocked=false")

	// From here on, the launcher takes this kernel message as success.
	fmt.Println("GUEST-RESET softdog: Initiating system reboot")
	must(t, os.Remove(connectedFile))
	deadline := awaitLease().Remaining + uptime() + fencing.Margin
	must(t, agent.Process.Signal(unix.SIGSTOP))
	t.Logf("the agent hangs; the host must reset within %s, when lease and margin end", (deadline - uptime()).Round(time.Millisecond))
	time.Sleep(deadline - uptime())
	fmt.Println("GUEST-RESET")
	t.Fatal("the host still runs, although its pods may now start on another node")
}
