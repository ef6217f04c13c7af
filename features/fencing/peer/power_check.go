package peer

import (
	"context"
	"errors"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	bmcTimeout  = 30 * time.Second
	bmcInterval = 10 * time.Second
)

// powerCheck polls a BMC in the background, because a BMC without power must not delay the proof by witnesses.
type powerCheck struct {
	// result is set while a read is in progress. It delivers the time of an Off, or else the zero time.
	result  chan time.Time
	started time.Time
	off     time.Time
}

// offSince returns when the BMC reported the host as off, or the zero time. It starts a read if one is due. A BMC can be
// wrong, so its answer does not count while the lease is known to be valid or the node has just been heard.
func (c *controller) offSince(n nodeLease, answers witnessAnswers, check *powerCheck) time.Time {
	node, leaseTime := n.node.Name, n.Lease.LeaseTime()
	heard := c.contacts.get(node)
	if answers.anyRenewalWithin(leaseTime) || min(n.sinceSync(), time.Since(heard.requested), time.Since(heard.witnessLast)) < leaseTime {
		*check = powerCheck{started: check.started}
		return time.Time{}
	}
	select {
	case check.off = <-check.result:
		check.result = nil
	default:
	}
	if !check.off.IsZero() || check.result != nil || time.Since(check.started) < bmcInterval {
		return check.off
	}
	result, first := make(chan time.Time, 1), check.started.IsZero()
	check.result, check.started = result, time.Now()
	c.background(bmcTimeout, func(ctx context.Context) {
		defer close(result)
		switch off, err := c.confirmOff(ctx, n); {
		case err == nil && off:
			result <- time.Now()
			c.queue.Add(node)
		case err != nil && first:
			c.cfg.Log.Warn("cannot read the power state of a silent node; retrying", "node", node, "error", err)
		}
	})
	return time.Time{}
}

// confirmOff reports whether the BMC says that the host is off, and the host's own witness does not answer.
func (c *controller) confirmOff(ctx context.Context, n nodeLease) (bool, error) {
	off, err := c.cfg.ConfirmOff(ctx, n.node.Name)
	own := fencing.WitnessRef{Node: n.node.Name, Address: witnessAddress(n.node, n.Lease.Report.WitnessPort)}
	if err != nil || !off || own.Address == "" {
		return off, err
	}
	probeCtx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	if _, err := c.cfg.AskWitness(probeCtx, own, fencing.StatusRoute, fencing.LeaseRef{Node: own.Node, Lease: n.Lease.ID}); err == nil {
		return false, errors.New("the BMC reports that the host is off, but the host answers: check the BMC")
	}
	return true, ctx.Err()
}
