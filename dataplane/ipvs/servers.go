package ipvs

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
)

// DrainLimit is how long a removed destination is kept for connections that are opening or closing. Established
// connections keep it until they end.
const DrainLimit = 15 * time.Minute

// drainCheckInterval is how often the connections of a draining destination are counted.
const drainCheckInterval = 10 * time.Second

const (
	persistent = 1 // IP_VS_SVC_F_PERSISTENT
	// fallback makes sh and mh pass over a draining destination. Without it, the clients that hash there are refused.
	fallback = 8 // IP_VS_SVC_F_SCHED_SH_FALLBACK
	// hashPort makes mh hash the source port too, as under kube-proxy. Masqueraded clients would otherwise share one destination.
	hashPort       = 16 // IP_VS_SVC_F_SCHED_MH_PORT
	schedulerFlags = fallback | hashPort
)

// virtual is a virtual server as the kernel has it.
type virtual struct {
	owner    dataplane.ID
	options  serverOptions
	active   []netip.AddrPort             // the destinations that take new connections; sorted, and shared with the plan
	draining map[netip.AddrPort]time.Time // the destinations with weight 0, and when they reach DrainLimit
}

func (v *virtual) empty() bool { return len(v.active)+len(v.draining) == 0 }

// equal compares the fields that the kernel stores.
func (v *virtual) equal(o *virtual) bool {
	return v.options == o.options && slices.Equal(v.active, o.active) &&
		maps.EqualFunc(v.draining, o.draining, func(_, _ time.Time) bool { return true })
}

func (v *virtual) markDraining(a netip.AddrPort, now time.Time) {
	if v.draining == nil {
		v.draining = map[netip.AddrPort]time.Time{}
	}
	v.draining[a] = now.Add(DrainLimit)
}

// table keeps one family's virtual servers.
type table struct {
	client  client
	sched   string
	set     *sets // for the record of what is ours
	virtual map[serverKey]*virtual
	// drainChecks has the time of the next check for each server that may have draining destinations.
	drainChecks map[serverKey]time.Time
	now         func() time.Time
	// hasScheduler is true once checkScheduler has succeeded.
	hasScheduler bool
}

func (t *table) options(affinity uint32) serverOptions {
	o := serverOptions{scheduler: t.sched, affinity: affinity}
	switch t.sched {
	case "sh":
		o.flags = fallback
	case "mh":
		o.flags = fallback | hashPort
	}
	return o
}

// ensure makes a virtual server with these destinations; others that it has drain.
func (t *table) ensure(owner dataplane.ID, want server) (err error) {
	v, options := t.virtual[want.key], t.options(want.affinity)
	if v == nil {
		if v, err = t.create(want.key, options); err != nil {
			return err
		}
	}
	v.owner = owner
	if v.options != options {
		if err := t.client.writeServer(cmdSetServer, want.key, &options); err != nil {
			return fmt.Errorf("change virtual server %s: %w", want.key, t.withModuleHint(err))
		}
		v.options = options
	}
	return t.setDests(want.key, v, want.dests)
}

// create creates a virtual server, or takes over an existing one. The record comes first, so that a crash cannot leave
// a server that the next process takes for another program's.
func (t *table) create(k serverKey, options serverOptions) (*virtual, error) {
	record := []entry{in(setServers, k)}
	if err := t.set.hold(record); err != nil {
		return nil, err
	}
	v := &virtual{options: options}
	err := t.client.writeServer(cmdNewServer, k, &options)
	if errors.Is(err, syscall.EEXIST) {
		v.options = serverOptions{} // The caller then overwrites the options.
		if err = t.readDests(k, v); err == nil {
			err = t.setWeight(k, v.active, 1)
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create virtual server %s: %w", k, t.withModuleHint(err)), t.set.drop(record))
	}
	t.add(k, v)
	return v, nil
}

func (t *table) add(k serverKey, v *virtual) {
	t.virtual[k] = v
	if len(v.draining) > 0 {
		t.drainChecks[k] = time.Time{}
	}
}

// checkScheduler fails if the kernel lacks the scheduler. Only the creation of a virtual server shows that, so it creates
// one on an address that is reserved for documentation, and deletes it.
func (t *table) checkScheduler() error {
	if t.hasScheduler {
		return nil
	}
	probe, options := serverKey{addr: netip.MustParseAddrPort("192.0.2.0:9"), proto: dataplane.TCP}, t.options(0)
	_ = t.client.writeServer(cmdDeleteServer, probe, nil) // A crash may have left it.
	if err := t.client.writeServer(cmdNewServer, probe, &options); err != nil {
		return fmt.Errorf("use the IPVS scheduler %s: %w", t.sched, t.withModuleHint(err))
	}
	if err := t.client.writeServer(cmdDeleteServer, probe, nil); err != nil {
		return fmt.Errorf("delete virtual server %s: %w", probe, err)
	}
	t.hasScheduler = true
	return nil
}

// withModuleHint explains the error that the kernel returns for a scheduler that it does not have.
func (t *table) withModuleHint(err error) error {
	if errors.Is(err, syscall.ENOENT) {
		return fmt.Errorf("%w: load the kernel module ip_vs_%s, or choose another proxy.scheduler", err, t.sched)
	}
	return err
}

// difference returns the elements of a that are not in b. Both are sorted.
func difference(a, b []netip.AddrPort) (out []netip.AddrPort) {
	if len(b) == 0 {
		return a
	}
	for _, x := range a {
		for len(b) > 0 && b[0] != x && b[0].Compare(x) < 0 {
			b = b[1:]
		}
		if len(b) > 0 && b[0] == x {
			b = b[1:]
		} else {
			out = append(out, x)
		}
	}
	return out
}

// setDests makes want, which is sorted, the destinations that take new connections. It adds before it removes.
func (t *table) setDests(k serverKey, v *virtual, want []netip.AddrPort) (err error) {
	defer func() {
		if err != nil { // The kernel may have applied a part of a batch.
			err = errors.Join(err, t.readDests(k, v))
			t.drainChecks[k] = time.Time{}
		}
	}()
	if err := t.activateDests(k, v, difference(want, v.active)); err != nil {
		return err
	}
	removed := difference(v.active, want)
	v.active = want
	// A UDP client that keeps its port would never leave a draining destination. dh has no fallback: it would refuse
	// every new connection for as long as its destination drains.
	if k.proto == dataplane.UDP || t.sched == "dh" && len(want) > 0 {
		return t.removeDests(k, v, slices.AppendSeq(slices.Clip(removed), maps.Keys(v.draining)))
	}
	for _, a := range removed {
		v.markDraining(a, t.now())
		t.drainChecks[k] = time.Time{}
	}
	return t.setWeight(k, removed, 0)
}

func (t *table) activateDests(k serverKey, v *virtual, dests []netip.AddrPort) error {
	for _, a := range dests {
		delete(v.draining, a)
	}
	var existing []netip.AddrPort
	err := t.client.writeDests(cmdNewDest, k, dests, 1, func(a netip.AddrPort, err error) error {
		if errors.Is(err, syscall.EEXIST) {
			existing = append(existing, a)
			return nil
		}
		return fmt.Errorf("add destination %s to virtual server %s: %w", a, k, err)
	})
	if err != nil {
		return err
	}
	return t.setWeight(k, existing, 1)
}

func (t *table) setWeight(k serverKey, dests []netip.AddrPort, weight uint32) error {
	return t.client.writeDests(cmdSetDest, k, dests, weight, func(a netip.AddrPort, err error) error {
		return fmt.Errorf("set weight %d on destination %s of virtual server %s: %w", weight, a, k, err)
	})
}

// removeDests deletes destinations that are not in v.active.
func (t *table) removeDests(k serverKey, v *virtual, dests []netip.AddrPort) error {
	err := t.client.writeDests(cmdDeleteDest, k, dests, 0, func(a netip.AddrPort, err error) error {
		if errors.Is(err, syscall.ENOENT) {
			return nil
		}
		return fmt.Errorf("remove destination %s from virtual server %s: %w", a, k, err)
	})
	if err != nil {
		return err
	}
	for _, a := range dests {
		delete(v.draining, a)
	}
	if len(v.draining) == 0 {
		v.draining = nil
	}
	return nil
}

// idle lets a virtual server of owner drain, for a service that exists without endpoints.
func (t *table) idle(owner dataplane.ID, k serverKey) error {
	v := t.virtual[k]
	if v == nil || v.owner != owner {
		return nil
	}
	if err := t.setDests(k, v, nil); err != nil {
		return err
	}
	if v.empty() {
		return t.remove(owner, k)
	}
	return nil
}

// remove removes a virtual server of owner with all its connections.
func (t *table) remove(owner dataplane.ID, k serverKey) error {
	v := t.virtual[k]
	if v == nil || v.owner != owner {
		return nil // another service's by now
	}
	if err := t.client.writeServer(cmdDeleteServer, k, nil); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("remove virtual server %s: %w", k, err)
	}
	delete(t.virtual, k)
	delete(t.drainChecks, k)
	return t.set.drop([]entry{in(setServers, k)})
}

// read takes over from the kernel the virtual servers that the record names as ours.
func (t *table) read(record map[entry]bool) error {
	for e := range record {
		k := key(e.addr, e.port, e.proto)
		v, err := t.readServer(k)
		if err != nil {
			return err
		}
		if v != nil {
			t.add(k, v)
		}
	}
	return nil
}

// readServer reads a virtual server from the kernel. It returns nil if there is none.
func (t *table) readServer(k serverKey) (*virtual, error) {
	options, err := t.client.options(k)
	if errors.Is(err, syscall.ESRCH) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read virtual server %s: %w", k, err)
	}
	v := &virtual{options: options}
	return v, t.readDests(k, v)
}

// readDests replaces the destinations of v with those in the kernel.
func (t *table) readDests(k serverKey, v *virtual) error {
	active := make([]netip.AddrPort, 0, 32)
	v.draining = nil
	err := t.client.eachDest(k, func(d destination) {
		if d.weight == 0 {
			v.markDraining(d.addr, t.now())
		} else {
			active = append(active, d.addr)
		}
	})
	slices.Reverse(active) // The kernel lists the newest first, so this order is nearly sorted.
	v.active = append([]netip.AddrPort(nil), active...)
	slices.SortFunc(v.active, netip.AddrPort.Compare)
	return err
}

// drained removes the destinations that have finished draining, and virtual servers that have none left. It only
// checks servers that are due, and reports whether any destination is still draining.
func (t *table) drained() (more bool, err error) {
	now := t.now()
	for k, due := range t.drainChecks {
		if now.Before(due) {
			continue
		}
		v := t.virtual[k]
		var finished []netip.AddrPort
		err := t.client.eachDest(k, func(d destination) {
			if limit, ok := v.draining[d.addr]; ok && d.active == 0 && (d.inactive == 0 || !now.Before(limit)) {
				finished = append(finished, d.addr)
			}
		})
		if err == nil {
			err = t.removeDests(k, v, finished)
		}
		if err == nil && v.empty() {
			err = t.remove(v.owner, k)
		}
		if err != nil {
			return true, err
		}
		if len(v.draining) > 0 {
			t.drainChecks[k] = now.Add(drainCheckInterval)
		} else {
			delete(t.drainChecks, k)
		}
	}
	return len(t.drainChecks) > 0, nil
}
