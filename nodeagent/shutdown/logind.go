// Package shutdown holds up an orderly shutdown of the host, by a lock of logind's, until what must end first has.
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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

const (
	logind  = "org.freedesktop.login1"
	manager = logind + ".Manager"
	place   = "/org/freedesktop/login1"

	// dropIn is gone with the next boot. The last file by name wins, and unattended-upgrades has one with 30 s.
	dropIn = "/run/systemd/logind.conf.d/zz-noded.conf"
	// margin is left of logind's time for the last words to the cluster.
	margin = 3 * time.Second
)

// Config is what Run needs.
type Config struct {
	Grace time.Duration // that is asked of logind
	// Close is called when the host shuts down, which waits until it returns, or for as long as within. Its context ends if
	// the shutdown is called off.
	Close func(ctx context.Context, within time.Duration)
	// Open is called after Close when the shutdown was called off.
	Open func()
	Log  *slog.Logger
}

// Run holds the lock until ctx ends, and takes it anew when logind or the bus were away.
func Run(ctx context.Context, cfg Config) {
	said := ""
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		err := hold(ctx, cfg, func() { pause, said = time.Second, "" })
		if ctx.Err() != nil {
			return
		}
		if err.Error() != said {
			said = err.Error()
			cfg.Log.Warn("a shutdown of this host would not wait for its pods: it takes dbus and systemd-logind; will try again", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// hold serves one connection to the bus, until that or ctx ends.
func hold(ctx context.Context, cfg Config, held func()) error {
	bus, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("reach the system bus: %w", err)
	}
	defer bus.Close()
	signals := make(chan *dbus.Signal, 8)
	bus.Signal(signals)
	if err := bus.AddMatchSignal(dbus.WithMatchSender(logind), dbus.WithMatchInterface(manager), dbus.WithMatchMember("PrepareForShutdown")); err != nil {
		return fmt.Errorf("listen to logind: %w", err)
	}
	l := login{bus}
	within, err := l.allow(ctx, cfg.Grace+margin)
	if err != nil {
		return err
	}
	if within < cfg.Grace+margin {
		cfg.Log.Warn("logind gives pods less time at a shutdown than shutdownGracePeriod: see InhibitDelayMaxSec in `systemd-analyze cat-config systemd/logind.conf`", "time", within)
	}
	within = max(min(within-margin, cfg.Grace), time.Second)
	for {
		// logind gives no lock while it shuts down, as when noded starts again in the middle.
		release, err := l.lock(ctx)
		if err != nil && !l.shutsDown() {
			return err
		}
		held()
		if !l.await(signals, true) {
			release()
			return errors.New("the system bus went away")
		}
		closing, callOff := context.WithCancel(ctx)
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			defer release()
			cfg.Close(closing, within)
		}()
		off := l.await(signals, false)
		if off {
			callOff()
		}
		<-closed
		callOff()
		if !off { // the bus ends with the host
			<-ctx.Done()
			return ctx.Err()
		}
		cfg.Open()
	}
}

type login struct{ bus *dbus.Conn }

func (l login) shutsDown() bool {
	v, err := l.bus.Object(logind, place).GetProperty(manager + ".PreparingForShutdown")
	return err == nil && v.Value() == true
}

// await returns true when the host shuts down, or no longer does; false when the bus is gone. A signal is only a reason
// to ask: any user can send one to this connection.
func (l login) await(signals <-chan *dbus.Signal, down bool) bool {
	for {
		v, err := l.bus.Object(logind, place).GetProperty(manager + ".PreparingForShutdown")
		if err == nil && v.Value() == down {
			return true
		}
		if _, ok := <-signals; !ok {
			return false
		}
	}
}

func (l login) lock(ctx context.Context) (release func(), err error) {
	var fd dbus.UnixFD
	if err := l.bus.Object(logind, place).CallWithContext(ctx, manager+".Inhibit", 0, "shutdown", "noded", "Pods end in order", "delay").Store(&fd); err != nil {
		return func() {}, fmt.Errorf("take logind's lock: %w", err)
	}
	syscall.CloseOnExec(int(fd)) // mount helpers that stay would hold it too
	return func() { _ = syscall.Close(int(fd)) }, nil
}

func (l login) delay() (time.Duration, error) {
	var micro uint64
	if err := l.bus.Object(logind, place).StoreProperty(manager+".InhibitDelayMaxUSec", &micro); err != nil {
		return 0, fmt.Errorf("ask logind how long a shutdown waits: %w", err)
	}
	return time.Duration(min(micro, uint64(24*time.Hour/time.Microsecond))) * time.Microsecond, nil // it may be "infinity"
}

// allow has logind wait for at least so long, and returns for how long it does.
func (l login) allow(ctx context.Context, want time.Duration) (time.Duration, error) {
	have, err := l.delay()
	if err != nil || have >= want {
		return have, err
	}
	if err := os.MkdirAll(filepath.Dir(dropIn), 0o755); err != nil {
		return 0, err
	}
	text := fmt.Sprintf("# By noded, for shutdownGracePeriod in noded.yaml.\n[Login]\nInhibitDelayMaxSec=%d\n", (want+time.Second-1)/time.Second)
	if err := atomicfile.Write(dropIn, strings.NewReader(text), 0o644); err != nil {
		return 0, err
	}
	reload := l.bus.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1").CallWithContext(ctx, "org.freedesktop.systemd1.Manager.KillUnit", 0, "systemd-logind.service", "main", int32(syscall.SIGHUP))
	if reload.Err != nil {
		return 0, fmt.Errorf("have logind read %s: %w", dropIn, reload.Err)
	}
	for end := time.Now().Add(2 * time.Second); err == nil && have < want && time.Now().Before(end); have, err = l.delay() {
		time.Sleep(50 * time.Millisecond) // logind does not tell when it has
	}
	return have, err
}
