package sections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

const fencingTimeout = 2 * time.Minute

func (f *Fencing) validate(errs *keyErrors) {
	if f == nil {
		return
	}
	if f.MaxFenced != "" {
		errs.add("fencing.maxFenced", errorOf(fencingapi.LimitFor(f.MaxFenced, 0)))
	}
	errs.add("fencing.leaseTime", errorOf(fencingapi.ParseLeaseTime(f.LeaseTime)))
}

// planFencing never waits for hosts, because each node arms its lease by itself as soon as it has a witness.
func (p *planner) planFencing(want *Fencing) {
	if want == nil {
		return
	}
	have := p.have.fencing
	request := fencingapi.FencingRequest{Enabled: *cmp.Or(want.Enabled, &have.Enabled), MaxFenced: want.MaxFenced}
	if want.LeaseTime != "" {
		request.LeaseTime = fmt.Sprintf("%ds", valid(fencingapi.ParseLeaseTime(want.LeaseTime)))
	}
	words := map[bool]string{true: "enabled", false: "disabled"}
	var changed differences
	changed.compare("fencing", words[have.Enabled], words[request.Enabled])
	changed.compare("the limit of fenced nodes", have.MaxFenced, cmp.Or(request.MaxFenced, have.MaxFenced))
	changed.compare("the lease time", have.LeaseTime, cmp.Or(request.LeaseTime, have.LeaseTime))
	if len(changed) == 0 {
		return
	}
	step := Step{Key: "fencing", Description: "change " + changed.String()}
	if request.Enabled {
		step.Effects = "With fencing, a node that is cut off for longer than the lease time loses its pods."
	} else if have.Enabled {
		step.Effects = "Without fencing, the StatefulSet pods of a failed host are not replaced automatically."
	}
	p.addRequest(step, func(ctx context.Context, _ io.Writer) error {
		return fencingapi.NewClient(p.admin).SetFencing(ctx, request)
	},
		func(ctx context.Context, out io.Writer) error { return p.awaitFencing(ctx, out, request.Enabled) })
}

func (p *planner) awaitFencing(ctx context.Context, out io.Writer, enabled bool) error {
	show := showChanges(out)
	if enabled && len(p.have.Nodes) < 2 {
		show("Fencing protects the nodes once there are two. `controld fencing status` shows their state.")
		return nil
	}
	status, err := fencingapi.Await(ctx, fencingapi.NewClient(p.admin).Fencing, enabled, fencingTimeout, func(int) { show("waiting for the nodes") })
	if err != nil {
		return err
	}
	printWarnings(out, status.Advice)
	if pending, _ := status.Pending(); len(pending) > 0 {
		return fmt.Errorf("%w: %w", ErrUnverified, errors.Join(pending...))
	}
	return nil
}
