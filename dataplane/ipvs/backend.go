package ipvs

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"time"

	"github.com/moby/ipvs"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Schedulers are the ones that may be configured.
var Schedulers = []string{"rr", "wrr", "lc", "sh", "wlc", "lblc", "lblcr", "dh", "sed", "nq", "mh"}

// Config is what New needs; the zero value works.
type Config struct {
	Scheduler     string         // one of Schedulers; default rr
	ClusterCIDRs  []netip.Prefix // the pods' ranges, at most one a family; their connections to cluster addresses are not masqueraded
	MasqueradeAll bool           // masquerade every connection to a cluster address
	MasqueradeBit *int           // bit of the packet mark that asks for masquerading, 0 to 31; default 14
	// NodePortAddresses limits node ports to the node's addresses in these ranges; empty: all but loopback.
	NodePortAddresses []netip.Prefix
	Logger            *slog.Logger // default: slog.Default()
}

// Backend implements dataplane.Backend and dataplane.Maintainer.
type Backend struct {
	cfg      Config
	mark     uint32
	log      *slog.Logger
	kernel   sysctl.Enforcer
	nl       *netlink.Handle
	vs       *ipvs.Handle // for the timeouts
	client   client
	dev      device
	node     nodeAddrs
	families []*family
	changed  chan struct{}
	stop     context.CancelFunc // of watchAddrs
	closed   atomic.Bool
	moved    atomic.Bool  // an address of the node came or went
	device   atomic.Int64 // the device's index: what happens to it is our own doing
	count    atomic.Int64

	// Verify uses these sockets while it does not hold the lock.
	verifyRoute, verifyNetfilter *socket
}

// family is one IP family's share. IPv6 is not touched before there is an IPv6 service.
type family struct {
	f        dataplane.Family
	w        *netrules.Writer
	set      *sets
	table    table
	cidr     netip.Prefix
	services map[dataplane.ID]*dataplane.Service
	have     map[dataplane.ID]*wanted
	active   bool
	clean    bool
}

// Present says whether this kernel has IPVS running; only then can there be anything to clean up.
func Present() bool {
	_, err := os.Stat("/proc/net/ip_vs")
	return err == nil
}

var errAbsent = fmt.Errorf("IPVS is %w: load module ip_vs, or choose another mode", dataplane.ErrUnsupported)

// Usable says why New would find no IPVS. It loads nothing.
func Usable() error {
	if Present() || exec.Command("/sbin/modprobe", "--dry-run", "ip_vs").Run() == nil {
		return nil
	}
	return errAbsent
}

// New opens the sockets, in the network namespace of the calling thread. The error wraps dataplane.ErrUnsupported
// where the kernel has no IPVS.
func New(cfg Config) (_ *Backend, err error) {
	if cfg.Scheduler == "" {
		cfg.Scheduler = "rr"
	}
	if !slices.Contains(Schedulers, cfg.Scheduler) {
		return nil, fmt.Errorf("unknown IPVS scheduler %q: choose one of %v", cfg.Scheduler, Schedulers)
	}
	mark, err := dataplane.MasqueradeMark(cfg.MasqueradeBit)
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if !Present() {
		_ = exec.Command("modprobe", "ip_vs").Run()
		if !Present() {
			return nil, errAbsent
		}
	}
	b := &Backend{cfg: cfg, mark: mark, log: cfg.Logger, changed: make(chan struct{}, 1)}
	ctx, stop := context.WithCancel(context.Background())
	b.stop = stop
	defer func() {
		if err != nil {
			_ = b.Close()
		}
	}()
	if b.nl, err = netlink.NewHandle(unix.NETLINK_ROUTE, unix.NETLINK_NETFILTER); err != nil {
		return nil, fmt.Errorf("open netlink: %w", err)
	}
	if b.vs, err = ipvs.New(""); err != nil {
		return nil, fmt.Errorf("open IPVS: %w", err)
	}
	b.dev = device{h: b.nl, refs: map[netip.Addr]int{}}
	if b.client, err = openClient(); err != nil {
		return nil, err
	}
	if b.dev.sock, err = openSocket(unix.NETLINK_ROUTE); err != nil {
		return nil, err
	}
	if b.verifyRoute, err = openSocket(unix.NETLINK_ROUTE); err != nil {
		return nil, err
	}
	if b.verifyNetfilter, err = openSocket(unix.NETLINK_NETFILTER); err != nil {
		return nil, err
	}
	for _, f := range []dataplane.Family{dataplane.IPv4, dataplane.IPv6} {
		fam := &family{f: f, active: f == dataplane.IPv4}
		for _, c := range cfg.ClusterCIDRs {
			if dataplane.FamilyOf(c.Addr()) == f && !fam.cidr.IsValid() {
				fam.cidr = c.Masked()
			}
		}
		if fam.set, err = newSets(f, b.nl); err != nil {
			return nil, err
		}
		fam.table = table{client: b.client, sched: cfg.Scheduler, set: fam.set, now: time.Now}
		fam.reset()
		b.families = append(b.families, fam)
		if fam.w, err = netrules.Open(netrules.Family(f), base(f, fam.cidr, cfg.MasqueradeAll, b.mark, nil)); err != nil {
			return nil, err
		}
	}
	go b.watchAddrs(ctx)
	return b, nil
}

func (f *family) reset() {
	f.services, f.have = map[dataplane.ID]*dataplane.Service{}, map[dataplane.ID]*wanted{}
	f.table.virtual, f.table.drainChecks = map[serverKey]*virtual{}, map[serverKey]time.Time{}
	f.set.refs = map[entry]int{}
}

// watchAddrs makes Changed deliver when an address of the node comes or goes, since node ports are on all of them, and
// when one may have.
func (b *Backend) watchAddrs(ctx context.Context) {
	known := knownAddresses{}
	rtnetlink.Watch(ctx, rtnetlink.Watcher{
		Began: func() {
			clear(known)
			b.look()
		},
		Addr: func(u netlink.AddrUpdate) {
			if int64(u.LinkIndex) != b.device.Load() && known.update(u) {
				b.look()
			}
		},
		Failed: func(err error) { b.log.Debug("cannot watch the node's addresses through netlink", "err", err) },
	})
}

// knownAddresses holds the addresses that notifications have reported as present.
type knownAddresses map[interfaceAddress]bool

type interfaceAddress struct {
	link   int
	prefix string
}

// update reports whether a notification can change the node's addresses. Two frequent kinds cannot: the renewal of a
// virtual IP's lifetime, and the link-local address of a pod's interface.
func (known knownAddresses) update(u netlink.AddrUpdate) bool {
	a := interfaceAddress{u.LinkIndex, u.LinkAddress.String()}
	switch {
	case u.LinkAddress.IP.IsLinkLocalUnicast(), u.NewAddr && known[a]:
		return false
	case u.NewAddr:
		known[a] = true
	default:
		delete(known, a)
	}
	return true
}

// look makes Maintain look at the node's addresses again.
func (b *Backend) look() {
	b.moved.Store(true)
	select {
	case b.changed <- struct{}{}:
	default:
	}
}

// Name is "ipvs".
func (b *Backend) Name() string { return "ipvs" }

// Rules counts virtual servers.
func (b *Backend) Rules() int { return int(b.count.Load()) }

// Changed implements dataplane.Maintainer.
func (b *Backend) Changed() <-chan struct{} { return b.changed }

func (b *Backend) counted() {
	n := 0
	for _, f := range b.families {
		n += len(f.table.virtual)
	}
	b.count.Store(int64(n))
}

// Update implements dataplane.Backend.
func (b *Backend) Update(ctx context.Context, services []*dataplane.Service) error {
	defer b.counted()
	for _, f := range b.families {
		mine := byFamily(services, f.f)
		if len(mine) == 0 {
			continue
		}
		if !f.active { // the first of its family
			failed := dataplane.ServiceErrors{}
			if err := b.syncFamily(ctx, f, mine, failed); err != nil {
				return err
			}
			if len(failed) > 0 { // Only the last family can be inactive, so the other Services are done.
				return failed
			}
			continue
		}
		for _, s := range mine {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := b.update(f, s); err != nil {
				return fmt.Errorf("service %s: %w", s.ID, err)
			}
		}
	}
	return b.follow(ctx)
}

// services are all that are programmed.
func (b *Backend) services() iter.Seq[*dataplane.Service] {
	return func(yield func(*dataplane.Service) bool) {
		for _, f := range b.families {
			for _, s := range f.services {
				if !yield(s) {
					return
				}
			}
		}
	}
}

func byFamily(services []*dataplane.Service, f dataplane.Family) []*dataplane.Service {
	var out []*dataplane.Service
	for _, s := range services {
		if s.Family == f {
			out = append(out, s)
		}
	}
	return out
}

// update goes from what a service has to what it wants: what is new comes before what it had goes.
func (b *Backend) update(f *family, s *dataplane.Service) error {
	want, err := plan(s, b.node)
	if err != nil {
		return err
	}
	if was := f.services[s.ID]; was == nil && len(s.Reserved) > 0 || was != nil && !slices.Equal(was.Reserved, s.Reserved) {
		b.look()
	}
	had := f.have[s.ID]
	if had == nil {
		had = &wanted{}
	}
	if err := b.dev.hold(want.addrs); err != nil {
		return err
	}
	if err := f.serve(s.ID, want); err != nil {
		return err
	}
	if err := f.set.hold(want.entries); err != nil {
		return err
	}
	if err := f.set.drop(had.entries); err != nil {
		return err
	}
	if err := f.leave(s.ID, had, want); err != nil {
		return err
	}
	f.services[s.ID], f.have[s.ID] = s, want
	return b.dev.drop(had.addrs)
}

// serve makes the virtual servers that a service wants.
func (f *family) serve(id dataplane.ID, want *wanted) error {
	for _, v := range want.servers {
		if err := f.table.ensure(id, v); err != nil {
			return err
		}
	}
	return nil
}

// leave gives up the virtual servers that a service had and wants no more.
func (f *family) leave(id dataplane.ID, had, want *wanted) error {
	keep := map[serverKey]bool{}
	for _, v := range want.servers {
		keep[v.key] = true
	}
	for _, k := range want.idle {
		keep[k] = true
		if err := f.table.idle(id, k); err != nil {
			return err
		}
	}
	for _, k := range append(keysOf(had.servers), had.idle...) {
		if !keep[k] {
			if err := f.table.remove(id, k); err != nil {
				return err
			}
		}
	}
	return nil
}

func keysOf(servers []server) []serverKey {
	out := make([]serverKey, len(servers))
	for i, v := range servers {
		out[i] = v.key
	}
	return out
}

// Delete implements dataplane.Backend.
func (b *Backend) Delete(ctx context.Context, ids []dataplane.ID) error {
	defer b.counted()
	for _, id := range ids {
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, f := range b.families {
			had := f.have[id]
			if had == nil {
				continue
			}
			err := f.set.drop(had.entries)
			if err == nil {
				err = f.leave(id, had, &wanted{})
			}
			if err == nil {
				err = b.dev.drop(had.addrs)
			}
			if err != nil {
				return fmt.Errorf("service %s: %w", id, err)
			}
			if len(f.services[id].Reserved) > 0 {
				b.look()
			}
			delete(f.have, id)
			delete(f.services, id)
		}
	}
	return nil
}

// Maintain implements dataplane.Maintainer: it follows the node's addresses and removes what has drained.
func (b *Backend) Maintain(ctx context.Context) (time.Duration, error) {
	defer b.counted()
	b.keepSettings()
	if err := b.follow(ctx); err != nil {
		return 0, err
	}
	// Draining, and rules that others may have changed, are looked at this often.
	const draining, watching = drainCheckInterval, 15 * time.Second
	next := watching
	for _, f := range b.families {
		drifted, err := f.w.NeedsRepair()
		if err == nil && drifted {
			err = f.w.Repair(ctx)
		}
		if err != nil {
			return 0, fmt.Errorf("%s: %w", f.f, err)
		}
		more, err := f.table.drained()
		if err != nil {
			return 0, err
		}
		if more {
			next = draining
		}
	}
	return next, nil
}

// follow moves node ports, and addresses that are the node's own, after the node's addresses, if these may have changed.
func (b *Backend) follow(ctx context.Context) (err error) {
	if !b.moved.Swap(false) {
		return nil
	}
	was := b.node
	defer func() {
		if err != nil { // some services may not know yet
			b.node = was
			b.moved.Store(true)
		}
	}()
	node, err := b.dev.ownAddrs(b.cfg.NodePortAddresses)
	if err != nil {
		return err
	}
	node = node.without(b.services())
	if !maps.Equal(node.all, b.node.all) {
		b.node = node
		for _, f := range b.families {
			for _, s := range f.services {
				if err := ctx.Err(); err != nil {
					return err
				}
				if !s.External() {
					continue
				}
				if err := b.update(f, s); err != nil {
					return fmt.Errorf("service %s: %w", s.ID, err)
				}
			}
		}
	}
	return nil
}

// Close implements dataplane.Backend.
func (b *Backend) Close() error {
	if b.closed.Swap(true) {
		return nil
	}
	b.stop()
	var errs []error
	for _, f := range b.families {
		if f.set != nil {
			f.set.close()
		}
		if f.w != nil {
			errs = append(errs, f.w.Close())
		}
	}
	for _, s := range []*socket{b.client.socket, b.dev.sock, b.verifyRoute, b.verifyNetfilter} {
		s.close()
	}
	if b.vs != nil {
		b.vs.Close()
	}
	if b.nl != nil {
		b.nl.Close()
	}
	return errors.Join(errs...)
}
