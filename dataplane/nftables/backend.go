package nftables

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/sysctl"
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

// loopbackNodePorts tells whether node ports are on 127.0.0.1 too.
func (c Config) loopbackNodePorts() bool {
	return c.LocalhostNodePorts && (len(c.NodePortAddresses) == 0 || slices.ContainsFunc(c.NodePortAddresses, loopback.Overlaps))
}

// Backend implements dataplane.Backend, dataplane.Maintainer and dataplane.Mender.
type Backend struct {
	cfg      Config
	families []*family // IPv4, IPv6
	kernel   sysctl.Enforcer
	watched  time.Time // when Maintain last looked at the tables
	count    atomic.Int64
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
func (b *Backend) Rules() int { return int(b.count.Load()) }

// each does something for both families; that one fails does not hold the other up.
func (b *Backend) each(ctx context.Context, do func(*family) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var errs []error
	n := 0
	for _, f := range b.families {
		if err := do(f); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f.f, err))
		}
		if f.active {
			n += f.table.Size()
		}
	}
	b.count.Store(int64(n))
	return errors.Join(errs...)
}

// split gives each family its services; those that cannot be programmed are reported.
func (b *Backend) split(ctx context.Context, services []*dataplane.Service, do func(*family, map[dataplane.ID]*dataplane.Service) error) error {
	errs := dataplane.ServiceErrors{}
	err := b.each(ctx, func(f *family) error {
		mine := map[dataplane.ID]*dataplane.Service{}
		for _, s := range services {
			if s.Family != f.f {
				continue
			}
			if err := s.Check(); err != nil {
				errs[s.ID] = err
			} else {
				mine[s.ID] = s
			}
		}
		return do(f, mine)
	})
	if err == nil && len(errs) > 0 {
		return errs
	}
	return err
}

// Update implements dataplane.Backend: one transaction for each family concerned.
func (b *Backend) Update(ctx context.Context, services []*dataplane.Service) error {
	return b.split(ctx, services, func(f *family, mine map[dataplane.ID]*dataplane.Service) error {
		switch {
		case len(mine) == 0:
			return nil
		case !f.active: // the first of its family
			return f.sync(ctx, mine)
		}
		return f.change(ctx, mine)
	})
}

// Delete implements dataplane.Backend.
func (b *Backend) Delete(ctx context.Context, ids []dataplane.ID) error {
	return b.each(ctx, func(f *family) error {
		if !f.active {
			return nil
		}
		gone := map[dataplane.ID]*dataplane.Service{}
		for _, id := range ids {
			gone[id] = nil
		}
		return f.change(ctx, gone)
	})
}

// Sync implements dataplane.Backend.
func (b *Backend) Sync(ctx context.Context, all []*dataplane.Service) error {
	defer b.keepSettings()
	return b.split(ctx, all, func(f *family, mine map[dataplane.ID]*dataplane.Service) error {
		switch {
		case len(mine) > 0 || f.active || f.f == dataplane.IPv4:
			return f.sync(ctx, mine)
		case !f.clean: // an earlier process may have had services of this family
			return f.cleanup(ctx)
		}
		return nil
	})
}

// watchInterval is how long the loss of the table at other hands (a firewall tool that flushes) may go unnoticed.
const watchInterval = time.Second

// Maintain implements dataplane.Maintainer: it repairs what others have changed.
func (b *Backend) Maintain(ctx context.Context) (time.Duration, error) {
	defer b.keepSettings()
	if wait := watchInterval - time.Since(b.watched); wait > 0 {
		return wait, nil
	}
	b.watched = time.Now()
	return watchInterval, b.each(ctx, func(f *family) error {
		if !f.active {
			return nil
		}
		return f.repair(ctx)
	})
}

// Mended implements dataplane.Mender.
func (b *Backend) Mended() (is bool) {
	for _, f := range b.families {
		is, f.mended = is || f.mended, false
	}
	return is
}

// Changed implements dataplane.Maintainer: nothing is delivered. While anybody listens to nf_tables the kernel makes a
// message of every element that is written.
func (b *Backend) Changed() <-chan struct{} { return nil }

const routeLocalnet = "net.ipv4.conf.all.route_localnet"

// keepSettings makes what the rules need of the kernel. A read-only /proc/sys (a container) is the operator's choice.
func (b *Backend) keepSettings() {
	on := func(name string) sysctl.Setting { return sysctl.Setting{Name: name, Value: "1", Optional: true} }
	// Without it the replies between pods of one bridge are not translated back.
	settings := []sysctl.Setting{on("net.bridge.bridge-nf-call-iptables")}
	if b.families[1].active {
		settings = append(settings, on("net.bridge.bridge-nf-call-ip6tables"))
	}
	if b.families[0].active && b.cfg.loopbackNodePorts() { // not before the rule that makes it safe
		settings = append(settings, on(routeLocalnet))
	}
	if _, err := b.kernel.Enforce(settings...); err != nil {
		b.cfg.Logger.Warn("kernel setting for service rules could not be made", "err", err)
	}
}

// Cleanup implements dataplane.Backend.
func (b *Backend) Cleanup(ctx context.Context) error {
	return b.each(ctx, func(f *family) (err error) {
		if f.f == dataplane.IPv4 {
			// The setting goes before the rule that makes it safe, if there is one: else it is not ours.
			var ours bool
			if ours, err = f.table.Exists(); ours {
				_, err = b.kernel.Enforce(sysctl.Setting{Name: routeLocalnet, Value: "0", Optional: true})
			}
		}
		return errors.Join(err, f.cleanup(ctx))
	})
}

// Close implements dataplane.Backend.
func (b *Backend) Close() error {
	var errs []error
	for _, f := range b.families {
		errs = append(errs, f.table.Close(), f.filter.Close())
	}
	return errors.Join(errs...)
}
