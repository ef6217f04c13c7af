package feature

import (
	"context"
	"errors"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
)

// ErrRestart makes noded exit cleanly so that systemd restarts it. Components read the cluster CIDRs and the node IPs
// only at startup, and a restart does not affect pods.
var ErrRestart = errors.New("noded is restarting")

// RequestRestart returns ErrRestart, or the configuration error if noded.yaml would make the next start fail.
func (n *Node) RequestRestart(why string, args ...any) error {
	if err := n.CheckNextStart(); err != nil {
		return err
	}
	n.Log.Info(why+": restarting noded; pods keep running", args...)
	return ErrRestart
}

// checksToConfirmChange is how many checks in a row must see the same change. An interface that is being set up again
// passes through states that must not restart noded.
const checksToConfirmChange = 3

// RestartOnChange calls changed every period, and returns ErrRestart once enough consecutive calls have described the
// same change. changed returns "" while nothing has changed.
func (n *Node) RestartOnChange(ctx context.Context, period time.Duration, what string, changed func() string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tick := aligned.Tick(ctx, period)
	last, seen := "", 0
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick:
		}
		if now := changed(); now != last {
			last, seen = now, 0
		}
		if seen++; last == "" || seen < checksToConfirmChange {
			continue
		}
		err := n.RequestRestart(what+" has changed", "now", last)
		if errors.Is(err, ErrRestart) {
			return err
		}
		if seen == checksToConfirmChange {
			n.Log.Error(what+" has changed, and noded cannot restart to follow it; correct noded.yaml", "now", last, "err", err)
		}
	}
}
