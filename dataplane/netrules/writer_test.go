package netrules

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
)

func openTestWriter(t *testing.T) *Writer {
	w, err := Open(IPv4, Base{Shared: []Chain{{Table: "filter", Name: "SHARED"}}, Prefixes: []string{"OWN-"}})
	noError(t, err)
	t.Cleanup(func() { noError(t, errors.Join(w.Cleanup(context.Background()), w.Close())) })
	return w
}

func TestApply_KeepsSharedEntryUntilLastOwnerLeaves(t *testing.T) {
	w := openTestWriter(t)
	p := &Plan{Shared: []Entry{{Table: "filter", Chain: "SHARED", Rule: Rule{Do: Action{Verb: Accept}}}}}
	noError(t, w.Sync(t.Context(), map[string]*Plan{"a": p, "b": p}))
	for i, owner := range []string{"a", "b"} {
		noError(t, w.Apply(t.Context(), nil, []string{owner}))
		if got, err := CountRules(IPv4, "filter", "SHARED"); got != 1-i || err != nil {
			t.Errorf("after removing %s: got %d rules, %v; want %d", owner, got, err, 1-i)
		}
	}
}

func TestSync_SkipsRejectedPlansInEveryBatch(t *testing.T) {
	w, plans := openTestWriter(t), map[string]*Plan{}
	const batches = 3
	for i := range batches {
		for kind, rules := range map[string][]Rule{
			"bad":  {{Do: Action{Verb: Jump, Chain: "MISSING"}}},
			"good": slices.Repeat([]Rule{{Do: Action{Verb: Accept}}}, syncBatchRules),
		} {
			name := fmt.Sprintf("OWN-%d-%s", i, kind)
			plans[name] = &Plan{Chains: []Chain{{Table: "filter", Name: name, Rules: rules}}}
		}
	}
	var rejected OwnerErrors
	if err := w.Sync(t.Context(), plans); !errors.As(err, &rejected) || len(rejected) != batches {
		t.Errorf("got %v, want %d rejected owners", err, batches)
	}
	if w.syncs > 2 {
		t.Errorf("got %d passes over the plans, want at most 2 for any number of rejected batches", w.syncs)
	}
	for i := range batches {
		if got, err := CountRules(IPv4, "filter", fmt.Sprintf("OWN-%d-good", i)); got != syncBatchRules || err != nil {
			t.Errorf("valid plan %d: got %d rules, %v; want %d", i, got, err, syncBatchRules)
		}
	}
}

func TestSync_WithRejectedPlansMatchesSyncWithoutThem(t *testing.T) {
	r, w := rand.New(rand.NewPCG(1, 1)), openTestWriter(t)
	accept, invalid := Rule{Do: Action{Verb: Accept}}, Rule{Do: Action{Verb: Jump, Chain: "MISSING"}}
	for round := range 3 { // Later rounds reject plans that already have rules.
		all, valid := map[string]*Plan{}, map[string]*Plan{}
		for i := range 30 {
			name := fmt.Sprint("OWN-", i)
			p := &Plan{
				Chains: []Chain{{Table: "filter", Name: name, Rules: slices.Repeat([]Rule{accept}, 1+r.IntN(syncBatchRules/4))}},
				Shared: []Entry{{"filter", "SHARED", Rule{Do: Action{Verb: Jump, Chain: name}}}, {"filter", "SHARED", accept}},
			}
			switch all[name] = p; r.IntN(5) {
			case 0:
				p.Chains[0].Rules[0] = invalid
			case 1:
				p.Shared[0].Rule.Do.Chain += "-MISSING"
			default:
				valid[name] = p
			}
		}
		var rejected OwnerErrors
		if err := w.Sync(t.Context(), all); !errors.As(err, &rejected) || len(rejected) != len(all)-len(valid) {
			t.Fatalf("round %d: got %v, want %d rejected owners", round, err, len(all)-len(valid))
		}
		if intact, err := w.Verify(t.Context(), &sync.Mutex{}); !intact || err != nil {
			t.Errorf("round %d: Verify() = %v, %v; want true, nil", round, intact, err)
		}
		reference := openTestWriter(t)
		if noError(t, reference.Sync(t.Context(), valid)); reference.Mended() {
			t.Errorf("round %d: a sync of only the valid plans changed the rules, want no writes", round)
		}
	}
}
