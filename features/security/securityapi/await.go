package securityapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// AwaitRollout waits until all peers and Ready nodes run with the settings. It tolerates errors, because the local peer
// restarts meanwhile.
func AwaitRollout(ctx context.Context, status func(context.Context) (peer.SecurityStatus, error), want security.Settings, show func(string)) (peer.SecurityStatus, error) {
	for pending := "this peer"; ; {
		s, err := status(ctx)
		switch {
		case err != nil:
		case s.Settings != want:
			return s, fmt.Errorf("another command has changed the settings to: %s", s.Settings)
		case len(s.Pending) == 0:
			return s, nil
		default:
			pending = peer.SummarizeHosts(s.Pending)
			show("waiting for " + pending)
		}
		if !delay.Sleep(ctx, time.Second) {
			return peer.SecurityStatus{}, fmt.Errorf("the settings are stored, but not yet applied on %s: the rollout continues; see `controld status`, and run this command again to wait for it", pending)
		}
	}
}

// RewriteStallTimeout is how long a command waits without progress. It covers a restart and an election.
const RewriteStallTimeout = 2 * time.Minute

// AwaitRewrite waits until the leader has rewritten all Secrets with the current key.
func AwaitRewrite(ctx context.Context, getStatus func(context.Context) (SecretEncryption, error), interval, stallTimeout time.Duration, show func(string)) (SecretEncryption, error) {
	const hint = "the cluster continues by itself; see `controld encryption status` and `controld status`"
	for pending, lastProgress := 0, time.Now(); ; {
		status, err := getStatus(ctx)
		switch {
		case err != nil: // This peer may be restarting.
		case len(status.Keys) == 0:
			err = errors.New("the cluster has no encryption key")
		case status.Problem != "":
			return status, errors.New(status.Problem)
		case status.Pending == 0:
			return status, nil
		default:
			if err = fmt.Errorf("%d objects left", status.Pending); status.Pending == 1 {
				err = errors.New("1 object left")
			}
			if status.Pending != pending {
				pending, lastProgress = status.Pending, time.Now()
				show(fmt.Sprintf("encrypting Secrets: %d left", pending))
			}
		}
		if time.Since(lastProgress) > stallTimeout {
			return status, fmt.Errorf("encrypting Secrets made no progress for %v (%w): %s", stallTimeout, err, hint)
		}
		if !delay.Sleep(ctx, interval) {
			return status, fmt.Errorf("stopped waiting for Secrets to be encrypted (%w): %s", ctx.Err(), hint)
		}
	}
}
