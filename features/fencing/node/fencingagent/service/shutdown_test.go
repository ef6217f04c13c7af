package service

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

type fakeHost struct {
	state    HostState
	flushErr error
	reset    func(powerOff bool)
}

func (h *fakeHost) State(context.Context) HostState { return h.state }
func (h *fakeHost) Flush(context.Context) error     { return h.flushErr }

func (h *fakeHost) Reset(_ context.Context, powerOff bool) error {
	h.reset(powerOff)
	return nil
}

type fakeHolder struct {
	status    agentapi.Status
	connected bool
}

func (h *fakeHolder) Status() agentapi.Status { return h.status }

func (h *fakeHolder) Release(context.Context) {
	if h.connected {
		h.status = agentapi.Status{}
	}
}

// savedRuntimeDir returns the runtime directory of an agent with one pod and a lost lease.
func savedRuntimeDir(t *testing.T, pod agentapi.Pod) string {
	dir := t.TempDir()
	must(t, fencingagent.SaveJSON(dir, "workloads.json", agentapi.Workloads{Enabled: true, Pods: []agentapi.Pod{pod}}))
	must(t, fencingagent.SaveJSON(dir, "lease.json", fencing.Holder{ID: "holder", Armed: true, Cleanup: "lost"}))
	return dir
}

func TestPrepareExit_ResetsOnlyIfStaleWritesArePossible(t *testing.T) {
	mounted := errors.New("still mounted")
	for name, c := range map[string]struct {
		state                         HostState
		flushErr                      error
		stateless, blocked, connected bool
		want                          string
	}{
		"reboot, expired":               {state: StateRebooting, blocked: true, want: "reset"},
		"power-off, expired":            {state: StatePoweringOff, blocked: true, want: "power off"},
		"reboot, expired, no storage":   {state: StateRebooting, blocked: true, stateless: true, want: "armed"},
		"reboot, volumes unmounted":     {state: StateRebooting, connected: true, want: "armed"},
		"reboot, volume mounted":        {state: StateRebooting, flushErr: mounted, connected: true, want: "released"},
		"reboot, mounted, no peer":      {state: StateRebooting, flushErr: mounted, want: "reset"},
		"restart of the agent":          {state: StateRunning, connected: true, want: "released"},
		"restart of the agent, expired": {state: StateRunning, blocked: true, want: "armed"},
		"systemd is silent":             {state: StateUnknown, want: "armed"},
		"systemd is silent, expired":    {state: StateUnknown, blocked: true, want: "reset"},
	} {
		got := "armed"
		host := &fakeHost{c.state, c.flushErr, func(powerOff bool) { got = map[bool]string{false: "reset", true: "power off"}[powerOff] }}
		holder := &fakeHolder{agentapi.Status{Armed: true, Blocked: c.blocked, FencedPods: 1}, c.connected}
		dir := savedRuntimeDir(t, agentapi.Pod{UID: "a", UnknownStorage: !c.stateless})
		must(t, prepareExit(t.Context(), holder, host, dir, slog.New(slog.DiscardHandler)))
		if got == "armed" && !holder.status.Armed {
			got = "released"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRun_ShutdownResetsTheHostBehindTheProtectedFilter(t *testing.T) {
	prerequisite.Programs(t, "nft")
	if nettest.ParallelProcess(t) {
		return
	}
	const server = "10.244.2.2:2049"
	stage := nettest.NewStage(t)
	stage.Far.Serve("udp", 2049)
	cfg := config.Default()
	cfg.StateDir, cfg.Fencing.Watchdog = writeNodeState(t, t.TempDir(), newCA(t), "holder"), watchdog.None
	t.Chdir(savedRuntimeDir(t, agentapi.Pod{UID: "a", Storage: []netip.AddrPort{netip.MustParseAddrPort(server)}}))
	resetting, checked, exited := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	host := &fakeHost{state: StateRebooting, reset: func(bool) { close(resetting); <-checked }}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		exited <- Run(ctx, ".", func() (config.Config, error) { return cfg, nil }, slog.Default(), host)
	}()
	poll.UntilNoError(t, time.Minute, "the filter is closed", func() error {
		return exec.Command("nft", "list", "table", "inet", "tripod_fencing_expired").Run()
	})

	stop()
	select {
	case err := <-exited:
		t.Fatalf("the agent exited with %v, want a reset first", err)
	case <-resetting:
	}
	must(t, exec.Command("nft", "flush", "ruleset").Run())
	if stage.Node.Probe("udp", server).Fail == "" {
		t.Error("the host reaches the storage during its reset")
	}
	close(checked)
	must(t, <-exited)
}

func TestReset_RefusesALeaseThatExpiredAfterTheFirstCheck(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // There must be no systemctl.
	dir := savedRuntimeDir(t, agentapi.Pod{UID: "a", UnknownStorage: true})
	if PrepareReset(t.Context(), dir) == nil || Reset(t.Context(), dir) == nil {
		t.Error("the reset continued, want a refusal")
	}
	_, err := os.Stat(dir)
	must(t, err)
}

func TestReadHostState_ByOutputOfSystemctl(t *testing.T) {
	for _, c := range []struct {
		state, jobs string
		want        HostState
	}{
		{"degraded\n", "", StateRunning}, {"", "", StateUnknown},
		{"stopping\n", "12 reboot.target start waiting\n", StateRebooting},
		{"stopping\n", "12 poweroff.target start waiting\n", StatePoweringOff},
	} {
		outputs := map[string]string{"is-system-running": c.state, "list-jobs": c.jobs}
		if got := readHostState(func(args ...string) string { return outputs[args[0]] }); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestKillFrozenPods_OnlyAtShutdownAndWithoutSharedStorage(t *testing.T) {
	for _, c := range []struct {
		state        HostState
		shared, want bool
	}{{StatePoweringOff, false, true}, {StateRebooting, false, true}, {StatePoweringOff, true, false}, {StateRunning, false, false}, {StateUnknown, false, false}} {
		dir, got := savedRuntimeDir(t, agentapi.Pod{UID: "a", Cgroup: "/kubepods/poda", UnknownStorage: c.shared}), false
		killFrozenPodsAtShutdown(t.Context(), &fakeHost{state: c.state}, dir, func(string) error { got = true; return nil }, slog.Default())
		if got != c.want {
			t.Errorf("%+v: got killed=%t", c, got)
		}
	}
}
