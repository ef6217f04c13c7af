package fencingapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// Await returns the status once the Ready nodes have applied the setting, or the timeout has passed. Meanwhile it shows the
// number of pending nodes.
func Await(ctx context.Context, getStatus func(context.Context) (FencingStatus, error), enabled bool, timeout time.Duration, show func(nodes int)) (FencingStatus, error) {
	const hint = "the cluster continues by itself; see `controld fencing status`"
	for began := time.Now(); ; {
		status, err := getStatus(ctx)
		pending, wait := status.Pending()
		expired := time.Since(began) >= timeout
		switch {
		case err != nil && expired:
			return status, fmt.Errorf("cannot read the fencing status (%w): %s", err, hint)
		case err != nil: // This peer may be restarting.
		case status.Enabled != enabled:
			return status, errors.New("another command has changed the setting: see `controld fencing status`")
		case !wait || expired:
			return status, nil
		case len(pending) > 0:
			show(len(pending))
		}
		if !delay.Sleep(ctx, 500*time.Millisecond) {
			return status, fmt.Errorf("stopped waiting for the nodes (%w): %s", ctx.Err(), hint)
		}
	}
}

// Pending returns an error for each node that has not applied the setting, and whether waiting can help.
func (s FencingStatus) Pending() (pending []error, wait bool) {
	for _, n := range s.Nodes {
		switch n.State {
		case FencingOff, FencingSuspended:
		case FencingArmed:
			wait = wait || n.Ready && (n.WitnessesChanging || n.LeaseTimeChanging)
			if n.LeaseTimeChanging {
				pending = append(pending, fmt.Errorf("node %s still has a lease time of %ds: see `noded fencing status` there", n.Name, n.LeaseSeconds))
			}
		default:
			pending = append(pending, fmt.Errorf("node %s is %s: %s", n.Name, n.State, n.Reason))
			lacksWitness := s.Enabled && len(s.Nodes) == 1 && n.Lease != ""
			wait = wait || (n.Ready || n.Joining) && !lacksWitness
		}
	}
	return pending, wait
}
