package systemd

import (
	"context"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

const notifySocketEnv = "NOTIFY_SOCKET"

// notifySocket is the path of systemd's notification socket. It is saved because HideSocket removes it from the environment.
var notifySocket = os.Getenv(notifySocketEnv)

// Notify sends an sd_notify message to systemd.
func Notify(state string) {
	if notifySocket == "" {
		return // not running under systemd
	}
	conn, err := net.Dial("unixgram", notifySocket)
	if err != nil {
		slog.Error("cannot notify systemd", "state", state, "error", err)
		return
	}
	defer conn.Close()
	if _, err := conn.Write([]byte(state)); err != nil {
		slog.Error("cannot notify systemd", "state", state, "error", err)
	}
}

// HideSocket leaves Notify as the only way to reach systemd. Upstream's API server would otherwise report READY as soon as
// it listens, which is before it serves.
func HideSocket() error { return os.Unsetenv(notifySocketEnv) }

// Watchdog pings the systemd watchdog until ctx is cancelled. It calls probe before each ping, so a probe that hangs
// makes systemd restart the process.
func Watchdog(ctx context.Context, probe func()) error {
	every, err := daemon.SdWatchdogEnabled(false)
	if err != nil || every == 0 {
		return nil //nolint:nilerr // not under systemd, or no watchdog set
	}
	t := time.NewTicker(every / 3)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			answered := make(chan struct{})
			go func() { probe(); close(answered) }()
			select {
			case <-answered:
				Notify(daemon.SdNotifyWatchdog)
			case <-ctx.Done():
				return nil
			}
		}
	}
}
