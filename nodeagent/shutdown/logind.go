// Package shutdown delays a host shutdown with a systemd-logind inhibitor lock until the node's pods have stopped.
package shutdown

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	logindService    = "org.freedesktop.login1"
	managerInterface = logindService + ".Manager"
	logindPath       = "/org/freedesktop/login1"

	// logindDropInPath is under /run, so it lasts until the next boot. Its name must sort last to override the 30 s that
	// unattended-upgrades sets.
	logindDropInPath = "/run/systemd/logind.conf.d/zz-noded.conf"
	// statusUpdateMargin is the part of logind's delay that is reserved for the final status updates.
	statusUpdateMargin = 3 * time.Second
)

// Config configures Run.
type Config struct {
	Grace time.Duration // the shutdown delay to request from logind
	// Close is called when the host shuts down. The shutdown waits until Close returns, which it should do within the
	// given time. ctx is cancelled if the shutdown is cancelled.
	Close func(ctx context.Context, within time.Duration)
	// Open is called after Close if the shutdown was cancelled.
	Open func()
	Log  *slog.Logger
}

// Run holds the inhibitor lock until ctx is cancelled. It reacquires the lock after logind or D-Bus was unavailable.
func Run(ctx context.Context, cfg Config) {
	lastLogged := ""
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		err := holdInhibitorLock(ctx, cfg, func() { pause, lastLogged = time.Second, "" })
		if ctx.Err() != nil {
			return
		}
		if err.Error() != lastLogged {
			lastLogged = err.Error()
			cfg.Log.Warn("graceful node shutdown is unavailable: it requires dbus and systemd-logind; retrying", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// holdInhibitorLock holds the lock over one D-Bus connection, until the connection closes or ctx is cancelled.
func holdInhibitorLock(ctx context.Context, cfg Config, onLocked func()) error {
	bus, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("connect to the system bus: %w", err)
	}
	defer bus.Close()
	signals := make(chan *dbus.Signal, 8)
	bus.Signal(signals)
	if err := bus.AddMatchSignal(dbus.WithMatchSender(logindService), dbus.WithMatchInterface(managerInterface), dbus.WithMatchMember("PrepareForShutdown")); err != nil {
		return fmt.Errorf("subscribe to logind signals: %w", err)
	}
	l := logindClient{bus}
	within, err := l.ensureShutdownDelay(ctx, cfg.Grace+statusUpdateMargin)
	if err != nil {
		return err
	}
	if within < cfg.Grace+statusUpdateMargin {
		cfg.Log.Warn("logind's shutdown delay is shorter than shutdownGracePeriod: see InhibitDelayMaxSec in `systemd-analyze cat-config systemd/logind.conf`", "time", within)
	}
	within = max(min(within-statusUpdateMargin, cfg.Grace), time.Second)
	for {
		// logind grants no lock during a shutdown, which matters if noded restarts in the middle of one.
		release, err := l.acquireInhibitorLock(ctx)
		if err != nil && !l.isShuttingDown() {
			return err
		}
		onLocked()
		if !l.waitForShutdownState(signals, true) {
			release()
			return errors.New("lost the connection to the system bus")
		}
		closing, cancel := context.WithCancel(ctx)
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			defer release()
			cfg.Close(closing, within)
		}()
		cancelled := l.waitForShutdownState(signals, false)
		if cancelled {
			cancel()
		}
		<-closed
		cancel()
		if !cancelled { // The bus has closed because the host is powering off.
			<-ctx.Done()
			return ctx.Err()
		}
		cfg.Open()
	}
}

type logindClient struct{ bus *dbus.Conn }

func (l logindClient) isShuttingDown() bool {
	v, err := l.bus.Object(logindService, logindPath).GetProperty(managerInterface + ".PreparingForShutdown")
	return err == nil && v.Value() == true
}

// waitForShutdownState returns true when logind's PreparingForShutdown property equals down, and false when the bus closes. A
// signal only triggers a query, because any user can send one to this connection.
func (l logindClient) waitForShutdownState(signals <-chan *dbus.Signal, down bool) bool {
	for {
		v, err := l.bus.Object(logindService, logindPath).GetProperty(managerInterface + ".PreparingForShutdown")
		if err == nil && v.Value() == down {
			return true
		}
		if _, ok := <-signals; !ok {
			return false
		}
	}
}

func (l logindClient) acquireInhibitorLock(ctx context.Context) (release func(), err error) {
	var fd dbus.UnixFD
	if err := l.bus.Object(logindService, logindPath).CallWithContext(ctx, managerInterface+".Inhibit", 0, "shutdown", "noded", "Stopping pods in priority order", "delay").Store(&fd); err != nil {
		return func() {}, fmt.Errorf("acquire logind's inhibitor lock: %w", err)
	}
	syscall.CloseOnExec(int(fd)) // Otherwise long-running mount helpers would inherit the lock.
	return func() { _ = syscall.Close(int(fd)) }, nil
}

func (l logindClient) maxInhibitDelay() (time.Duration, error) {
	var micro uint64
	if err := l.bus.Object(logindService, logindPath).StoreProperty(managerInterface+".InhibitDelayMaxUSec", &micro); err != nil {
		return 0, fmt.Errorf("read logind's InhibitDelayMaxUSec: %w", err)
	}
	return time.Duration(min(micro, uint64(24*time.Hour/time.Microsecond))) * time.Microsecond, nil // The value may be "infinity".
}

// ensureShutdownDelay tries to raise logind's shutdown delay to at least want, and returns the delay in effect.
func (l logindClient) ensureShutdownDelay(ctx context.Context, want time.Duration) (time.Duration, error) {
	have, err := l.maxInhibitDelay()
	if err != nil || have >= want {
		return have, err
	}
	if err := os.MkdirAll(filepath.Dir(logindDropInPath), 0o755); err != nil {
		return 0, err
	}
	text := fmt.Sprintf("# By noded, for shutdownGracePeriod in noded.yaml.\n[Login]\nInhibitDelayMaxSec=%d\n", (want+time.Second-1)/time.Second)
	if err := atomicfile.Write(logindDropInPath, strings.NewReader(text), 0o644); err != nil {
		return 0, err
	}
	reload := l.bus.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1").CallWithContext(ctx, "org.freedesktop.systemd1.Manager.KillUnit", 0, "systemd-logind.service", "main", int32(syscall.SIGHUP))
	if reload.Err != nil {
		return 0, fmt.Errorf("reload logind to apply %s: %w", logindDropInPath, reload.Err)
	}
	for end := time.Now().Add(2 * time.Second); err == nil && have < want && time.Now().Before(end); have, err = l.maxInhibitDelay() {
		time.Sleep(50 * time.Millisecond) // logind does not signal the end of a reload.
	}
	return have, err
}
