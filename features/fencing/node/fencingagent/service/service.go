// Package service assembles the process of noded-fencing.service: the agent, the node's witness, and their sockets.
package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/freezer"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/transport"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

const (
	// releaseTimeout is how long a stop waits for the control plane. It covers an election.
	releaseTimeout = 10 * time.Second
	reloadInterval = 2 * time.Second
)

// Run runs the agent until fencing is off, or until ctx ends. It fails only if it could not renew a lease at all. Other
// errors become problems in the status, because an agent that exits lets its lease expire.
func Run(ctx context.Context, runtimeDir string, load func() (config.Config, error), log *slog.Logger, host Host) error {
	lock, err := lockDir(runtimeDir)
	if err != nil {
		return err
	}
	defer lock.Close()
	settings, configProblem, err := loadSettings(runtimeDir, load)
	if err != nil {
		return err
	}
	filter, err := packetfilter.New()
	if err != nil {
		return err
	}
	defer filter.Close()
	listener, err := hostapi.ListenSocket(filepath.Join(runtimeDir, filepath.Base(agentapi.Socket)), 0o700)
	if err != nil {
		return err
	}

	credentials := transport.NewCredentials(settings.StateDir)
	client := transport.NewClient(credentials)
	agent := fencingagent.New(fencingagent.Config{
		RuntimeDir: runtimeDir, Now: bootTime, TCPPorts: settings.TCPPorts, UDPPorts: settings.UDPPorts, Network: client, Log: log,
		Filter: filter, Timers: new(packetfilter.Timers), Freezer: freezer.New(freezer.Root), Watchdog: watchdog.New(settings.Watchdog, runtimeDir),
	})
	agent.SetProblem(fencingagent.Configuration, configProblem)

	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	witness := &witnessServer{settings: settings, credentials: credentials, client: client, announce: agent.SetWitness}
	reload := func() {
		agent.SetProblem(fencingagent.Certificates, credentials.Reload())
		agent.SetProblem(fencingagent.OwnWitness, witness.ensureStarted(running))
	}
	reload()
	go repeat(running, reloadInterval, reload)
	go reportBonds(running, agent.SetBonds)
	local := &http.Server{Handler: agent.Handler(), ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = local.Serve(listener) }() // It retries temporary errors, and returns after Close.
	go repeat(running, time.Second, systemdNotifier(agent))
	go func() {
		defer stop()
		defer local.Close()
		waitForStop(ctx, agent, witness)
		if err := prepareExit(running, agent, host, runtimeDir, log); err != nil {
			// When systemd kills the process, the watchdog resets the host.
			log.Error("cannot reset the host; keeping the packet filter and the watchdog: switch the host off", "err", err)
			<-running.Done()
		}
	}()
	_, _ = systemd.SdNotify(false, systemd.SdNotifyReady) // This fails outside of systemd.
	agent.Run(running)
	killFrozenPodsAtShutdown(context.WithoutCancel(ctx), host, runtimeDir, freezer.New(freezer.Root).KillFrozen, log)
	if agent.Finished() {
		return os.RemoveAll(runtimeDir)
	}
	return nil
}

// waitForStop returns when the service is stopped or no longer needed.
func waitForStop(ctx context.Context, agent *fencingagent.Agent, witness *witnessServer) {
	delay.Until(ctx, time.Second, func() bool { return agent.Finished() && !witness.inUse() })
}

// systemdNotifier returns a function that keeps the line in `systemctl status` and the service's watchdog up to date.
func systemdNotifier(agent *fencingagent.Agent) func() {
	var last string
	var sent time.Time
	return func() {
		if summary := agent.Status().Summary(); summary != last || time.Since(sent) > 5*time.Second {
			last, sent = summary, time.Now()
			_, _ = systemd.SdNotify(false, systemd.SdNotifyWatchdog+"\nSTATUS="+summary) // This fails outside of systemd.
		}
	}
}

func repeat(ctx context.Context, interval time.Duration, step func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			step()
		}
	}
}

// bootTime returns the time since the boot, including any time in suspend.
func bootTime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic(err) // Every supported kernel has this clock.
	}
	return time.Duration(now.Nano())
}

// lockDir creates the runtime directory, and makes sure that only one process uses it.
func lockDir(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	file, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("the fencing agent is already running: see `systemctl status %s`", agentapi.Unit), file.Close())
	}
	return file, nil
}
