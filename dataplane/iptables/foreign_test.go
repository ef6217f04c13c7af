package iptables

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/nftables"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// manyServices have so many rules that reading them takes many messages.
func manyServices() (out []*dataplane.Service) {
	for i := range 200 {
		out = append(out, named(web("10.244.1.1:80", "10.244.1.2:80", "10.244.1.3:80", "10.244.1.4:80"), fmt.Sprintf("s%d", i), fmt.Sprintf("10.96.1.%d", i)))
	}
	return out
}

// newUnrelatedTableWriter returns a function that adds and removes a table with a chain, in two transactions.
func newUnrelatedTableWriter(t *testing.T) func() {
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.CloseLasting() })
	return func() {
		table := c.AddTable(&nftables.Table{Name: "foreign", Family: nftables.TableFamilyIPv4})
		c.AddChain(&nftables.Chain{Name: "c", Table: table})
		if err := c.Flush(); err != nil {
			t.Error(err)
		}
		c.DelTable(table)
		if err := c.Flush(); err != nil {
			t.Error(err)
		}
	}
}

func TestMaintain_WritesToOtherTablesCauseNoFullRead(t *testing.T) {
	prerequisite.Root(t) // The transaction may exceed the socket buffer limit of a user namespace.
	b, services := open(t), manyServices()
	sync(t, b, services...)
	want := saved(t)
	maintain := func() (mended bool) {
		t.Helper()
		b.Mended()
		if _, err := b.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		return b.Mended()
	}
	sync(t, b, services...) // the rest begins here
	newUnrelatedTableWriter(t)()
	maintain()
	if drifted, err := b.families[0].w.Drifted(); err != nil || !drifted {
		t.Errorf("got drifted %v, %v; want true, since only a full read clears it", drifted, err)
	}
	for _, harm := range [][]string{{"-t", "nat", "-F"}, {"-F"}, {"-t", "nat", "-D", "PREROUTING", "1"}} {
		run(t, "iptables-nft", harm...)
		if !maintain() {
			t.Errorf("after iptables %v: got no repair, want one at once", harm)
		}
	}
	if got := saved(t); sorted(got) != sorted(want) {
		t.Errorf("after the repairs: got\n%s\nwant\n%s", got, want)
	}
}

func TestSync_SucceedsWhileOtherTablesChange(t *testing.T) {
	prerequisite.Root(t) // The transaction may exceed the socket buffer limit of a user namespace.
	b, services := open(t), manyServices()
	sync(t, b, services...)
	want := saved(t)
	write, done := newUnrelatedTableWriter(t), make(chan struct{})
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			write()
		}
	}()
	defer func() { stop(); <-done }()
	sync(t, b, services[1:]...)
	if err := b.Update(t.Context(), services[:1]); err != nil {
		t.Fatal(err)
	}
	sync(t, b, services...)
	stop()
	<-done
	if got := saved(t); sorted(got) != sorted(want) {
		t.Errorf("got %d lines of rules, want the %d of before", strings.Count(got, "\n"), strings.Count(want, "\n"))
	}
}
