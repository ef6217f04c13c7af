package nftables

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
)

// Config configures a Backend. The zero value is valid.
type Config struct {
	// ClusterCIDRs are the pod CIDRs, at most one per IP family. Connections to a ClusterIP from outside them are
	// masqueraded. Without a CIDR, such connections are not masqueraded.
	ClusterCIDRs []netip.Prefix
	// MasqueradeAll masquerades every connection to a ClusterIP.
	MasqueradeAll bool
	// MasqueradeBit is the bit of the packet mark that asks for masquerading, 0 to 31; default 14.
	MasqueradeBit *int
	// NodePortAddresses limits node ports to the node's addresses in these ranges; empty: all of them.
	NodePortAddresses []netip.Prefix
	// LocalhostNodePorts also opens IPv4 node ports on 127.0.0.1. It sets net.ipv4.conf.all.route_localnet.
	LocalhostNodePorts bool

	Logger *slog.Logger // default: slog.Default()
}

// loopbackNodePorts reports whether node ports are open on 127.0.0.1.
func (c Config) loopbackNodePorts() bool {
	return c.LocalhostNodePorts && (len(c.NodePortAddresses) == 0 || slices.ContainsFunc(c.NodePortAddresses, loopback.Overlaps))
}

// Backend implements dataplane.Backend, dataplane.Maintainer, dataplane.Verifier and dataplane.Mender.
type Backend struct {
	cfg            Config
	families       []*familyRuleset // IPv4, IPv6
	sysctls        sysctl.Enforcer
	nextDriftCheck time.Time // when Maintain checks the tables again
	ruleCount      atomic.Int64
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
	b := &Backend{cfg: cfg}
	for _, f := range []dataplane.Family{dataplane.IPv4, dataplane.IPv6} {
		fam, err := openFamily(f, cfg, mark)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("nftables backend: %w", err), b.Close())
		}
		b.families = append(b.families, fam)
	}
	return b, nil
}

// Name is "nftables".
func (b *Backend) Name() string { return "nftables" }

// Rules counts the elements and chains in the kernel.
func (b *Backend) Rules() int { return int(b.ruleCount.Load()) }

// forEachFamily calls do for both IP families, even if the first call fails.
func (b *Backend) forEachFamily(ctx context.Context, do func(*familyRuleset) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var errs []error
	n := 0
	for _, f := range b.families {
		if err := do(f); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f.ipFamily, err))
		}
		if f.rulesWritten {
			n += f.table.Size()
		}
	}
	b.ruleCount.Store(int64(n))
	return errors.Join(errs...)
}

// splitByFamily calls do for each IP family with its Services. Invalid Services are skipped and reported as
// ServiceErrors.
func (b *Backend) splitByFamily(ctx context.Context, services []*dataplane.Service, do func(*familyRuleset, map[dataplane.ID]*dataplane.Service) error) error {
	errs := dataplane.ServiceErrors{}
	err := b.forEachFamily(ctx, func(f *familyRuleset) error {
		byID := map[dataplane.ID]*dataplane.Service{}
		for _, s := range services {
			if s.Family != f.ipFamily {
				continue
			}
			if err := s.Check(); err != nil {
				errs[s.ID] = err
			} else {
				byID[s.ID] = s
			}
		}
		return do(f, byID)
	})
	if err == nil && len(errs) > 0 {
		return errs
	}
	return err
}

// Update implements dataplane.Backend: one transaction for each family concerned.
func (b *Backend) Update(ctx context.Context, services []*dataplane.Service) error {
	return b.splitByFamily(ctx, services, func(f *familyRuleset, byID map[dataplane.ID]*dataplane.Service) error {
		switch {
		case len(byID) == 0:
			return nil
		case !f.rulesWritten: // These are the first Services of this IP family.
			return f.sync(ctx, byID)
		}
		return f.update(ctx, byID)
	})
}

// Delete implements dataplane.Backend.
func (b *Backend) Delete(ctx context.Context, ids []dataplane.ID) error {
	return b.forEachFamily(ctx, func(f *familyRuleset) error {
		if !f.rulesWritten {
			return nil
		}
		deleted := map[dataplane.ID]*dataplane.Service{}
		for _, id := range ids {
			deleted[id] = nil
		}
		return f.update(ctx, deleted)
	})
}

// Sync implements dataplane.Backend.
func (b *Backend) Sync(ctx context.Context, all []*dataplane.Service) error {
	defer b.ensureSysctls()
	return b.splitByFamily(ctx, all, func(f *familyRuleset, byID map[dataplane.ID]*dataplane.Service) error {
		switch {
		case len(byID) > 0 || f.rulesWritten || f.ipFamily == dataplane.IPv4:
			return f.sync(ctx, byID)
		case !f.kernelHasNoRules: // An earlier process may have left rules of this IP family.
			return f.cleanup(ctx)
		}
		return nil
	})
}

// driftCheckInterval is how often Maintain checks whether another program, such as a firewall tool, has flushed the
// table.
const driftCheckInterval = time.Second

// Maintain implements dataplane.Maintainer. It restores the rules after another program has flushed them.
func (b *Backend) Maintain(ctx context.Context) (time.Duration, error) {
	defer b.ensureSysctls()
	if wait := time.Until(b.nextDriftCheck); wait > 0 {
		return wait, nil
	}
	err := b.forEachFamily(ctx, func(f *familyRuleset) error {
		if !f.rulesWritten {
			return nil
		}
		return f.repair(ctx)
	})
	wait := aligned.Shorten(driftCheckInterval)
	b.nextDriftCheck = time.Now().Add(wait)
	return wait, err
}

// NeedsVerification implements dataplane.Verifier.
func (b *Backend) NeedsVerification() bool {
	return slices.ContainsFunc(b.families, func(f *familyRuleset) bool {
		if !f.rulesWritten {
			return false
		}
		drifted, err := f.table.Drifted()
		return drifted || err != nil
	})
}

// Verify implements dataplane.Verifier.
func (b *Backend) Verify(ctx context.Context, lock sync.Locker) (bool, error) {
	for _, f := range b.families {
		if intact, err := f.table.Verify(ctx, lock); !intact {
			return false, err
		}
		if intact, err := f.filterWriter.Verify(ctx, lock); !intact {
			return false, err
		}
	}
	return true, nil
}

// Mended implements dataplane.Mender.
func (b *Backend) Mended() (repaired bool) {
	for _, f := range b.families {
		repaired, f.repaired = repaired || f.repaired, false
	}
	return repaired
}

// Changed implements dataplane.Maintainer and returns nil. The backend polls, because the kernel builds a notification
// for every written element as long as anyone subscribes to nf_tables events.
func (b *Backend) Changed() <-chan struct{} { return nil }

const routeLocalnetSysctl = "net.ipv4.conf.all.route_localnet"

// ensureSysctls sets the sysctls that the rules need. A failure is not fatal, because the operator may have made
// /proc/sys read-only, as in a container.
func (b *Backend) ensureSysctls() {
	on := func(name string) sysctl.Setting { return sysctl.Setting{Name: name, Value: "1", Optional: true} }
	// Without this sysctl, replies between pods on the same bridge bypass reverse NAT.
	settings := []sysctl.Setting{on("net.bridge.bridge-nf-call-iptables")}
	if b.families[1].rulesWritten {
		settings = append(settings, on("net.bridge.bridge-nf-call-ip6tables"))
	}
	if b.families[0].rulesWritten && b.cfg.loopbackNodePorts() { // only after the rule that protects loopback is installed
		settings = append(settings, on(routeLocalnetSysctl))
	}
	if _, err := b.sysctls.Enforce(settings...); err != nil {
		b.cfg.Logger.Warn("cannot set a sysctl that the Service rules need", "err", err)
	}
}

// Cleanup implements dataplane.Backend.
func (b *Backend) Cleanup(ctx context.Context) error {
	return b.forEachFamily(ctx, func(f *familyRuleset) (err error) {
		if f.ipFamily == dataplane.IPv4 {
			// Disable route_localnet before removing the rule that protects loopback. If the table does not exist, this
			// backend did not enable the sysctl.
			var exists bool
			if exists, err = f.table.Exists(); exists {
				_, err = b.sysctls.Enforce(sysctl.Setting{Name: routeLocalnetSysctl, Value: "0", Optional: true})
			}
		}
		return errors.Join(err, f.cleanup(ctx))
	})
}

// Close implements dataplane.Backend.
func (b *Backend) Close() error {
	var errs []error
	for _, f := range b.families {
		errs = append(errs, f.table.Close(), f.filterWriter.Close())
	}
	return errors.Join(errs...)
}
