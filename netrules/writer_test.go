package netrules

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	for i := range batches {
		if got, err := CountRules(IPv4, "filter", fmt.Sprintf("OWN-%d-good", i)); got != syncBatchRules || err != nil {
			t.Errorf("valid plan %d: got %d rules, %v; want %d", i, got, err, syncBatchRules)
		}
	}
}
