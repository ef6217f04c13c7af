package ipvs

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane"
)

// Sync implements dataplane.Backend.
func (b *Backend) Sync(ctx context.Context, all []*dataplane.Service) error {
	defer b.counted()
	if err := b.families[0].table.checkScheduler(); err != nil {
		return err
	}
	b.keepSettings()
	b.keepIdleTimeout()
	var err error
	if b.node, err = b.dev.ownAddrs(b.cfg.NodePortAddresses); err != nil {
		return err
	}
	b.node = b.node.without(slices.Values(all))
	if err := b.dev.ensure(); err != nil {
		return err
	}
	b.device.Store(int64(b.dev.link.Attrs().Index))
	b.dev.refs = map[netip.Addr]int{}
	errs := dataplane.ServiceErrors{}
	for _, f := range b.families {
		mine := byFamily(all, f.f)
		if len(mine) == 0 && !f.active {
			if !f.clean {
				if err := b.cleanFamily(ctx, f); err != nil {
					return err
				}
			}
			continue
		}
		if err := b.syncFamily(ctx, f, mine, errs); err != nil {
			return fmt.Errorf("%s: %w", f.f, err)
		}
	}
	if len(errs) > 0 {
		return errs
	}
	return nil
}

// syncFamily makes one family hold exactly these services. Device references of the family must not be counted yet.
func (b *Backend) syncFamily(ctx context.Context, f *family, all []*dataplane.Service, errs dataplane.ServiceErrors) error {
	f.active, f.clean = true, false
	if _, err := f.set.ensure(); err != nil {
		return err
	}
	record, err := f.set.list(setServers)
	if err != nil {
		return err
	}
	f.reset()
	f.set.refs = make(map[entry]int, 4*len(all)) // A plain ClusterIP Service is in four sets.
	if err := f.table.read(record); err != nil {
		return err
	}
	for k := range f.table.virtual {
		f.set.refs[in(setServers, k)] = 1
	}
	// A Service that fails below keeps its plan, because its addresses and set elements are counted.
	plans := make(map[dataplane.ID]*wanted, len(all))
	f.have, f.services = plans, make(map[dataplane.ID]*dataplane.Service, len(all))
	expected := make(map[serverKey]bool, len(all)) // servers and idle keys that some service has
	for _, s := range all {
		want, err := plan(s, b.node)
		if err != nil {
			errs[s.ID] = err
			continue
		}
		plans[s.ID], f.services[s.ID] = want, s
		for _, k := range append(keysOf(want.servers), want.idle...) {
			expected[k] = true
			if v := f.table.virtual[k]; v != nil {
				v.owner = s.ID
			}
		}
		for _, e := range want.entries {
			f.set.refs[e]++
		}
	}
	// Addresses, then servers, then the sets that let connections in and mark them, then the rules over the sets.
	if err := b.syncAddrs(f, plans); err != nil {
		return err
	}
	for id, want := range plans {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := f.serve(id, want); err != nil {
			errs[id] = err
		} else if err := f.leave(id, &wanted{}, want); err != nil {
			errs[id] = err
		}
	}
	for k, v := range f.table.virtual {
		if !expected[k] {
			if err := f.table.remove(v.owner, k); err != nil {
				return err
			}
		}
	}
	for n := range setTypes {
		if err := f.set.sync(n); err != nil {
			return err
		}
	}
	f.w.SetBase(base(f.f, f.cidr, b.cfg.MasqueradeAll, b.mark, f.set.names))
	return f.w.Sync(ctx, nil)
}

// syncAddrs makes the device hold the addresses of these plans.
func (b *Backend) syncAddrs(f *family, plans map[dataplane.ID]*wanted) error {
	have, err := b.dev.addrs(f.f)
	if err != nil {
		return err
	}
	var missing, extra []netip.Addr
	for _, want := range plans {
		for _, a := range want.addrs {
			if b.dev.refs[a]++; !have[a] {
				missing, have[a] = append(missing, a), true
			}
		}
	}
	for a := range have {
		if b.dev.refs[a] == 0 {
			extra = append(extra, a)
		}
	}
	if err := b.dev.put(missing...); err != nil {
		return err
	}
	return b.dev.take(extra...)
}

// Cleanup implements dataplane.Backend.
func (b *Backend) Cleanup(ctx context.Context) error {
	var errs []error
	for _, f := range b.families {
		if err := b.cleanFamily(ctx, f); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f.f, err))
		}
	}
	errs = append(errs, b.dev.remove())
	b.counted()
	return errors.Join(errs...)
}

// cleanFamily removes one family's rules, servers and sets, but not the device.
func (b *Backend) cleanFamily(ctx context.Context, f *family) error {
	if err := f.w.Cleanup(ctx); err != nil { // the rules use the sets
		return err
	}
	record, err := f.set.list(setServers)
	if err != nil {
		return err
	}
	f.reset()
	if len(record) > 0 {
		if err := f.table.read(record); err != nil {
			return err
		}
		for k, v := range f.table.virtual {
			if err := f.table.remove(v.owner, k); err != nil {
				return err
			}
		}
	}
	f.active, f.clean = f.f == dataplane.IPv4, true
	return f.set.destroy(ctx)
}
