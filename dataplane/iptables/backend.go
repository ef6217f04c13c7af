package iptables

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	gosync "sync" // The tests declare a function named sync.
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
)

// Config is what New needs; the zero value works.
type Config struct {
	// ClusterCIDRs are the pods' ranges, at most one in each family. Connections to a cluster address from elsewhere
	// are masqueraded. Without one no connection to a cluster address is.
	ClusterCIDRs []netip.Prefix
	// MasqueradeAll masquerades every connection to a cluster address.
	MasqueradeAll bool
	// MasqueradeBit is the bit of the packet mark that asks for masquerading, 0 to 31; default 14.
	MasqueradeBit *int
	// NodePortAddresses limits node ports to the node's addresses in these ranges; empty: all of them.
	NodePortAddresses []netip.Prefix
	// LocalhostNodePorts opens node ports on 127.0.0.1 too, of IPv4 (sets net.ipv4.conf.all.route_localnet).
	LocalhostNodePorts bool

	Logger *slog.Logger // default: slog.Default()
}

// Backend implements dataplane.Backend.
type Backend struct {
	cfg      Config
	families []*family
	log      *slog.Logger
	kernel   sysctl.Enforcer
}

// family is the rules of one IP family. IPv6's tables are not touched before there is an IPv6 service.
type family struct {
	f      dataplane.Family
	w      *netrules.Writer
	pol    policy
	active bool
	clean  bool // nothing of ours is in the kernel
}

// New opens the sockets, in the network namespace of the calling thread, and writes nothing.
func New(cfg Config) (*Backend, error) {
	mark, err := dataplane.MasqueradeMark(cfg.MasqueradeBit)
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	b := &Backend{cfg: cfg, log: cfg.Logger}
	for _, f := range []dataplane.Family{dataplane.IPv4, dataplane.IPv6} {
		w, err := netrules.Open(netrules.Family(f), base(f, cfg, mark))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("iptables backend: %w", err), b.Close())
		}
		fam := &family{f: f, w: w, active: f == dataplane.IPv4, pol: policy{masqueradeAll: cfg.MasqueradeAll}}
		for _, c := range cfg.ClusterCIDRs {
			if dataplane.FamilyOf(c.Addr()) == f && !fam.pol.clusterCIDR.IsValid() {
				fam.pol.clusterCIDR = c.Masked()
			}
		}
		b.families = append(b.families, fam)
	}
	return b, nil
}

// Name is "iptables".
func (b *Backend) Name() string { return "iptables" }

// Rules counts the rules in the kernel.
func (b *Backend) Rules() int {
	n := 0
	for _, f := range b.families {
		n += f.w.Rules()
	}
	return n
}

// split plans services by family; services that cannot be planned are reported.
func (b *Backend) split(f *family, services []*dataplane.Service, errs dataplane.ServiceErrors) map[string]netrules.PlanFunc {
	plans := map[string]netrules.PlanFunc{}
	for _, s := range services {
		if s.Family != f.f {
			continue
		}
		p, err := plan(s, f.pol)
		if err != nil {
			errs[s.ID] = err
			continue
		}
		plans[s.ID.String()] = p
	}
	return plans
}

// maxServicesPerTransaction bounds the memory of an Update. It is large because the kernel validates the whole table once
// per transaction.
const maxServicesPerTransaction = 1000

// Update implements dataplane.Backend. All rules of a Service change in the same transaction.
func (b *Backend) Update(ctx context.Context, services []*dataplane.Service) error {
	errs := dataplane.ServiceErrors{}
	for batch := range slices.Chunk(services, maxServicesPerTransaction) {
		if err := b.updateBatch(ctx, batch, errs); err != nil {
			return err
		}
	}
	return errOrNil(errs)
}

func (b *Backend) updateBatch(ctx context.Context, services []*dataplane.Service, errs dataplane.ServiceErrors) error {
	for _, f := range b.families {
		set := b.split(f, services, errs)
		if len(set) == 0 {
			continue
		}
		if !f.active { // the first of its family
			if err := f.sync(ctx, set, services, errs); err != nil {
				return err
			}
			continue
		}
		if err := f.w.ApplyFuncs(ctx, set, nil); err != nil {
			return err
		}
	}
	return nil
}

// Delete implements dataplane.Backend.
func (b *Backend) Delete(ctx context.Context, ids []dataplane.ID) error {
	for _, f := range b.families {
		var gone []string
		for _, id := range ids {
			if id.Family == f.f {
				gone = append(gone, id.String())
			}
		}
		if len(gone) == 0 || !f.active {
			continue
		}
		if err := f.w.Apply(ctx, nil, gone); err != nil {
			return err
		}
	}
	return nil
}

// Sync implements dataplane.Backend.
func (b *Backend) Sync(ctx context.Context, all []*dataplane.Service) error {
	b.keepSettings()
	errs := dataplane.ServiceErrors{}
	for _, f := range b.families {
		plans := b.split(f, all, errs)
		if len(plans) == 0 && !f.active {
			if f.clean {
				continue
			}
			if err := f.w.Cleanup(ctx); err != nil { // an earlier process may have had services of this family
				return err
			}
			f.clean = true
			continue
		}
		if err := f.sync(ctx, plans, all, errs); err != nil {
			return err
		}
	}
	return errOrNil(errs)
}

func (f *family) sync(ctx context.Context, plans map[string]netrules.PlanFunc, services []*dataplane.Service, errs dataplane.ServiceErrors) error {
	err := f.w.SyncFuncs(ctx, plans)
	var refused netrules.OwnerErrors
	if err != nil && !errors.As(err, &refused) {
		return fmt.Errorf("%s: %w", f.f, err)
	}
	for _, s := range services {
		if e := refused[s.ID.String()]; e != nil && s.Family == f.f {
			errs[s.ID] = e
		}
	}
	f.active, f.clean = true, false
	return nil
}

func errOrNil(errs dataplane.ServiceErrors) error {
	if len(errs) == 0 {
		return nil
	}
	return errs
}

// watchInterval is how long the loss of rules at other hands (a firewall tool that flushes) may go unnoticed.
const watchInterval = 15 * time.Second

// Maintain implements dataplane.Maintainer. It restores the rules after another program has flushed them.
func (b *Backend) Maintain(ctx context.Context) (time.Duration, error) {
	b.keepSettings()
	for _, f := range b.families {
		damaged, err := f.w.BaseDamaged()
		if err != nil {
			return 0, fmt.Errorf("%s: %w", f.f, err)
		}
		if !damaged {
			continue
		}
		if err := f.w.Repair(ctx); err != nil {
			return 0, fmt.Errorf("%s: %w", f.f, err)
		}
	}
	return watchInterval, nil
}

// NeedsVerification implements dataplane.Verifier.
func (b *Backend) NeedsVerification() bool {
	return slices.ContainsFunc(b.families, func(f *family) bool {
		drifted, err := f.w.Drifted()
		return drifted || err != nil
	})
}

// Verify implements dataplane.Verifier.
func (b *Backend) Verify(ctx context.Context, lock gosync.Locker) (bool, error) {
	for _, f := range b.families {
		if intact, err := f.w.Verify(ctx, lock); !intact {
			return false, err
		}
	}
	return true, nil
}

// Mended implements dataplane.Mender.
func (b *Backend) Mended() (is bool) {
	for _, f := range b.families {
		is = f.w.Mended() || is
	}
	return is
}

func (b *Backend) keepSettings() {
	if _, err := b.kernel.Enforce(settings(b.cfg, b.families[1].active)...); err != nil {
		b.log.Warn("cannot set a sysctl that the Service rules need", "err", err)
	}
}

// Changed implements dataplane.Maintainer: nothing is delivered, Maintain looks from time to time.
func (b *Backend) Changed() <-chan struct{} { return nil }

// Cleanup implements dataplane.Backend.
func (b *Backend) Cleanup(ctx context.Context) error {
	var errs []error
	for _, f := range b.families {
		if f.f == dataplane.IPv4 {
			// The setting goes before the rule that makes it safe, if there is one: else it is not ours.
			if ours, err := f.w.Has(filter, loopbackGuard); err != nil {
				errs = append(errs, err)
			} else if ours {
				_, err := b.kernel.Enforce(sysctl.Setting{Name: routeLocalnet, Value: "0", Optional: true})
				errs = append(errs, err)
			}
		}
		if err := f.w.Cleanup(ctx); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f.f, err))
			continue
		}
		f.clean, f.active = true, f.f == dataplane.IPv4
	}
	return errors.Join(errs...)
}

// Close implements dataplane.Backend.
func (b *Backend) Close() error {
	var errs []error
	for _, f := range b.families {
		errs = append(errs, f.w.Close())
	}
	return errors.Join(errs...)
}
