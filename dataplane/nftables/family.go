package nftables

import (
	"context"
	"errors"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// familyRuleset manages the rules of one IP family. IPv6 rules are written only once an IPv6 Service exists.
type familyRuleset struct {
	frontendIndex
	ipFamily         dataplane.Family
	filterWriter     *netrules.Writer
	rulesWritten     bool // the rules have been written
	kernelHasNoRules bool // the kernel is known to have no rules of this backend
	repaired         bool // the table was repaired since the last call of Backend.Mended
}

func openFamily(f dataplane.Family, cfg Config, mark uint32) (*familyRuleset, error) {
	table, err := netrules.OpenIncrementalTable(netrules.Family(f), Table, buildSchema(f, cfg, mark))
	if err != nil {
		return nil, err
	}
	filter, err := netrules.Open(netrules.Family(f), baseFilterRules(mark))
	if err != nil {
		return nil, errors.Join(err, table.Close())
	}
	return &familyRuleset{frontendIndex: newFrontendIndex(table), ipFamily: f, filterWriter: filter}, nil
}

// update writes the given Services, and removes those whose value is nil.
func (f *familyRuleset) update(ctx context.Context, services map[dataplane.ID]*dataplane.Service) error {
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
			opened[id.String()] = healthCheckPortRules(s)
		}
		f.setService(id, s)
	}
	switch err := f.table.Commit(); {
	case err != nil:
		return err
	case f.table.Mended(): // The filter chains may have been modified too, and Drifted no longer reports it.
		f.repaired = true
		return f.sync(ctx, f.services)
	case len(opened)+len(closed) == 0:
		return nil
	}
	return f.filterWriter.Apply(ctx, opened, closed)
}

// sync reads the kernel's state and reconciles it to exactly these Services.
func (f *familyRuleset) sync(ctx context.Context, all map[dataplane.ID]*dataplane.Service) error {
	f.kernelHasNoRules = false
	opened := map[string]*netrules.Plan{}
	for id, s := range all {
		if s.HealthCheckNodePort != 0 {
			opened[id.String()] = healthCheckPortRules(s)
		}
	}
	if err := f.filterWriter.Sync(ctx, opened); err != nil {
		return err
	}
	if err := f.table.Read(); err != nil {
		return err
	}
	for id := range f.services {
		if all[id] == nil {
			f.setService(id, nil)
		}
	}
	for id, s := range all {
		f.setService(id, s)
	}
	if err := f.table.Commit(); err != nil {
		return err
	}
	f.rulesWritten, f.repaired = true, f.table.Mended() || f.repaired
	return nil
}

// repair restores a deleted or flushed table. Backend.Verify detects smaller changes.
func (f *familyRuleset) repair(ctx context.Context) error {
	drifted, err := f.table.Drifted()
	gone := false
	if drifted {
		gone, err = f.table.Gone()
	}
	if err != nil {
		return err
	}
	if gone {
		return f.sync(ctx, f.services)
	}
	if damaged, err := f.filterWriter.BaseDamaged(); err != nil || !damaged {
		return err
	}
	return f.filterWriter.Repair(ctx)
}

func (f *familyRuleset) cleanup(ctx context.Context) error {
	f.frontendIndex, f.rulesWritten = newFrontendIndex(f.table), false
	// Cleaning up the filter chains lists all iptables chains, which are many in iptables mode. Skip it unless there is a
	// sign that this backend was in use.
	existed, existsErr := f.table.Exists()
	rules, countErr := netrules.CountRules(netrules.Family(f.ipFamily), "filter", forwardChain)
	err := errors.Join(existsErr, countErr, f.table.Delete())
	if existed || rules > 0 {
		err = errors.Join(err, f.filterWriter.Cleanup(ctx))
	}
	f.kernelHasNoRules = err == nil
	return err
}
