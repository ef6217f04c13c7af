package systemd

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

const notifySocketEnv = "NOTIFY_SOCKET"

// notifySocket is the path of systemd's notification socket. It is saved because the API server removes it from the
// environment when it starts.
var notifySocket = os.Getenv(notifySocketEnv)

// Notify sends an sd_notify message to systemd.
func Notify(state string) {
	if notifySocket == "" {
		return // not running under systemd
	}
	if err := os.Setenv(notifySocketEnv, notifySocket); err != nil {
		slog.Error("cannot notify systemd", "state", state, "error", err)
		return
	}
	if _, err := daemon.SdNotify(false, state); err != nil {
		slog.Error("cannot notify systemd", "state", state, "error", err)
	}
}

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
