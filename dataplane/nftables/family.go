package nftables

import (
	"context"
	"errors"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/netrules"
)

// family is the rules of one IP family. IPv6's are not written before there is an IPv6 service.
type family struct {
	fronts
	f      dataplane.Family
	filter *netrules.Writer
	active bool      // its rules were written
	clean  bool      // nothing of ours is in the kernel
	mended bool      // the table was read and then written, since the Backend was asked
	rested time.Time // when the table may be read again on mere suspicion
}

// restFactor keeps reading the table because somebody wrote to some table below a hundredth of the time.
const restFactor = 100

func openFamily(f dataplane.Family, cfg Config, mark uint32) (*family, error) {
	table, err := netrules.OpenLedger(netrules.Family(f), Table, base(f, cfg, mark))
	if err != nil {
		return nil, err
	}
	filter, err := netrules.Open(netrules.Family(f), filterBase(mark))
	if err != nil {
		return nil, errors.Join(err, table.Close())
	}
	return &family{fronts: newFronts(table), f: f, filter: filter}, nil
}

// change writes services, and removes those that are nil.
func (f *family) change(ctx context.Context, services map[dataplane.ID]*dataplane.Service) error {
	healthPort := func(s *dataplane.Service) uint16 {
		if s == nil {
			return 0
		}
		return s.HealthCheckNodePort
	}
	opened, closed := map[string]*netrules.Plan{}, []string{}
	for id, s := range services {
		switch healthPort(s) {
		case healthPort(f.services[id]):
		case 0:
			closed = append(closed, id.String())
		default:
			opened[id.String()] = filterPlan(s)
		}
		f.put(id, s)
	}
	switch err := f.table.Commit(); {
	case err != nil:
		return err
	case f.table.Mended(): // who had a hand in the table may have had one in the filter, and no drift tells of it any more
		f.mended = true
		return f.sync(ctx, f.services)
	case len(opened)+len(closed) == 0:
		return nil
	}
	return f.filter.Apply(ctx, opened, closed)
}

// sync reads the kernel and makes it hold exactly these services.
func (f *family) sync(ctx context.Context, all map[dataplane.ID]*dataplane.Service) error {
	f.clean = false
	opened := map[string]*netrules.Plan{}
	for id, s := range all {
		if s.HealthCheckNodePort != 0 {
			opened[id.String()] = filterPlan(s)
		}
	}
	if err := f.filter.Sync(ctx, opened); err != nil {
		return err
	}
	start := time.Now()
	if err := f.table.Read(); err != nil {
		return err
	}
	f.rested = time.Now().Add(restFactor * time.Since(start))
	for id := range f.services {
		if all[id] == nil {
			f.put(id, nil)
		}
	}
	for id, s := range all {
		f.put(id, s)
	}
	if err := f.table.Commit(); err != nil {
		return err
	}
	f.active, f.mended = true, f.table.Mended() || f.mended
	return nil
}

// repair puts right what others have changed: a table that is gone at once, single elements after a rest.
func (f *family) repair(ctx context.Context) error {
	if drifted, err := f.table.Drifted(); err != nil || !drifted {
		return err
	}
	gone, err := f.table.Gone()
	if err != nil {
		return err
	}
	if gone || time.Now().After(f.rested) {
		return f.sync(ctx, f.services)
	}
	if drifted, err := f.filter.NeedsRepair(); err != nil || !drifted {
		return err
	}
	return f.filter.Repair(ctx)
}

func (f *family) cleanup(ctx context.Context) error {
	f.fronts, f.active = newFronts(f.table), false
	// The filter's clean-up reads all of iptables, which takes long in that mode: not where nothing hints at its chains.
	was, lookErr := f.table.Exists()
	rules, countErr := netrules.CountRules(netrules.Family(f.f), "filter", forwardChain)
	err := errors.Join(lookErr, countErr, f.table.Delete())
	if was || rules > 0 {
		err = errors.Join(err, f.filter.Cleanup(ctx))
	}
	f.clean = err == nil
	return err
}
