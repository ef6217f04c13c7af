// Package packetfilter is the nftables table that cuts fenced pods off when the node's lease expires.
//
// Traffic passes while the kernel has a timer that is both running and confirmed. The caller starts a timer before it
// requests a renewal, and confirms it after the renewal has succeeded. The rules use no connection tracking, so they
// also stop established connections.
//
// A renewal is not an nftables transaction. A transaction would wait behind large updates of the Service rules, and
// would advance the rule set's generation, which makes noded, nft and iptables read their rules again. Instead, [Timers]
// sends a packet to the loopback interface, and a rule adds the set element. Only [Filter] writes transactions.
package packetfilter

import (
	"errors"
	"net/netip"
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// Table is the name of the table, in the family inet.
const Table = "tripod_fencing"

// Mode says when the covered traffic passes.
type Mode int

const (
	// Open passes all traffic. Timers already work, so that a switch to Leased drops nothing.
	Open Mode = iota
	// Leased passes the covered traffic while a confirmed timer runs.
	Leased
	// Closed drops the covered traffic.
	Closed
)

// Rules describes the traffic that the filter covers.
type Rules struct {
	// LeaseTime is how long a confirmed timer passes traffic, in whole seconds. Zero means fencing.Duration.
	LeaseTime  time.Duration
	Mode       Mode
	FencedPods []netip.Addr
	// Storage lists servers that the host contacts for fenced pods. Port 0 means all but the essential traffic.
	Storage []netip.AddrPort
	// WholeHost covers all that the host sends, except for the essential traffic and that to ExemptPods.
	WholeHost  bool
	ExemptPods []netip.Addr
	// UnknownStorage also covers what ExemptPods send to the ports of Ceph.
	UnknownStorage bool
	// TCPPorts and UDPPorts are essential as source and as destination, in addition to SSH, DNS and the like.
	TCPPorts, UDPPorts []uint16
}

// Filter maintains the table. It is not safe for concurrent use.
type Filter struct {
	main table
	// protected is a copy that exists in the mode Closed, and only as long as the process. A firewall reload can repair
	// the network and flush the main table in one step, which would otherwise release stale writes.
	protected table
}

// New returns a Filter for the caller's network namespace. It writes nothing.
func New() (*Filter, error) {
	main, err := netrules.OpenIncrementalTable(netrules.Inet, Table, schema())
	if err != nil {
		return nil, err
	}
	protected, err := netrules.OpenIncrementalTable(netrules.Inet, Table+"_expired", schemaWithoutTimers())
	if err != nil {
		return nil, errors.Join(err, main.Close())
	}
	protected.Protect()
	return &Filter{main: table{kernel: main}, protected: table{kernel: protected}}, nil
}

// Apply brings the table in line with the rules, in one transaction. It keeps the timers of an earlier process, and
// reverts changes by other programs. If it reports a repair, the timers may be lost and the caller should renew at once.
func (f *Filter) Apply(rules Rules) (repaired bool, err error) {
	err = f.main.apply(rules)
	return f.main.kernel.Mended(), errors.Join(err, f.applyProtected(rules))
}

func (f *Filter) applyProtected(rules Rules) error {
	if rules.Mode == Closed {
		// A kernel before 5.12 rejects the table's flag with EINVAL.
		if err := f.protected.apply(rules); !errors.Is(err, unix.EINVAL) {
			return err
		}
	} else if f.protected.applied != nil {
		return f.protected.remove()
	}
	return nil
}

// Remove deletes the table, if it exists.
func (f *Filter) Remove() error { return errors.Join(f.main.remove(), f.applyProtected(Rules{})) }

// Close closes the netlink sockets. The main table stays.
func (f *Filter) Close() error { return errors.Join(f.main.kernel.Close(), f.protected.kernel.Close()) }

// table is one nftables table with the rules that it was last given.
type table struct {
	kernel  *netrules.IncrementalTable
	items   []*netrules.Item
	applied *Rules
}

func (t *table) apply(rules Rules) error {
	drifted, err := t.kernel.Drifted()
	if err == nil && drifted {
		err = t.kernel.Read()
	}
	if err != nil {
		return err
	}
	if t.items == nil || !reflect.DeepEqual(t.applied, &rules) {
		for _, item := range t.items {
			item.Release()
		}
		t.items, t.applied = hold(t.kernel, rules), &rules
	}
	return t.kernel.Commit()
}

func (t *table) remove() error {
	t.items = nil
	if err := t.kernel.Delete(); err != nil {
		return err
	}
	t.applied = nil
	return nil
}
