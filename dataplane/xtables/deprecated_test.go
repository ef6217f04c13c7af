package xtables

import (
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func TestOpen_WritesRulesToTheKernel(t *testing.T) {
	w, err := Open(IPv4, Base{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	chain := Chain{Table: "filter", Name: "EXAMPLE", Rules: []Rule{
		{CTState: Established | Related, Do: Action{Verb: Accept}},
		{Mark: &MarkMatch{Value: 1, Mask: 1}, Do: Action{Verb: Drop}},
	}}
	if err := w.Sync(t.Context(), map[string]*Plan{"owner": {Chains: []Chain{chain}}}); err != nil {
		t.Fatal(err)
	}
	if got, err := netrules.CountRules(IPv4, chain.Table, chain.Name); err != nil || got != len(chain.Rules) {
		t.Errorf("got %d rules in the kernel (%v), want %d", got, err, len(chain.Rules))
	}
}
