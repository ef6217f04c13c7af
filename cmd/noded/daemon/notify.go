package daemon

import (
	"context"
	"fmt"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
)

// healthyStatusInterval is how often the `systemctl status` line is refreshed while the node is healthy. Each refresh
// reads and validates the configuration, and updates the components' health warnings.
const healthyStatusInterval = 30 * time.Second

// notifySystemd sends readiness, status and watchdog notifications to systemd. Readiness and the watchdog depend only on the
// sync loop, because a restart fixes a stuck loop but not an unreachable API or container runtime.
func (h *healthChecker) notifySystemd(ctx context.Context) {
	interval, err := systemd.SdWatchdogEnabled(false)
	if err != nil {
		h.node.Log.Warn("systemd's watchdog setting is unreadable", "err", err)
	}
	every := 5 * time.Second
	if interval > 0 {
		every = min(every, interval/3)
	}
	t := time.NewTicker(250 * time.Millisecond)
	defer t.Stop()
	ready, last := false, ""
	var lastHealthy time.Time // when the status last showed no problem
	for {
		if err := h.agent.Healthy(); err == nil {
			if !ready {
				ready = true
				t.Reset(every)
				_, _ = systemd.SdNotify(false, systemd.SdNotifyReady)
				close(h.startReported)
			}
			if interval > 0 {
				_, _ = systemd.SdNotify(false, systemd.SdNotifyWatchdog)
			}
		} else if ready {
			h.node.Log.Error("the sync loop is unhealthy; not notifying the systemd watchdog", "err", err)
		}
		if time.Since(lastHealthy) >= healthyStatusInterval {
			s, healthy := h.systemdStatusLine()
			if healthy {
				lastHealthy = time.Now()
			}
			if s != last {
				last = s
				_, _ = systemd.SdNotify(false, "STATUS="+s)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

func notifyStopping() {
	_, _ = systemd.SdNotify(false, systemd.SdNotifyStopping+"\nSTATUS=stopping; pods keep running")
}

// systemdStatusLine is what `systemctl status` shows.
func (h *healthChecker) systemdStatusLine() (line string, healthy bool) {
	s := h.checkComponents()
	line = fmt.Sprintf("node %s, %d pods, API %s, proxy mode %s", s.Node, s.Pods, s.Peer, s.ProxyMode)
	if p := s.Problems(); len(p) > 0 {
		return line + "; " + p[0], false
	}
	return line, true
}
