package netrules

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// A full read takes about 20 µs a rule, and updates wait meanwhile. Resting for restPerRule after it keeps reads on
	// mere suspicion to a hundredth of the time. Up to freeRules need no rest.
	restPerRule = 2 * time.Millisecond
	freeRules   = 500
)

// NeedsRepair says whether Repair should be called. The kernel counts the transactions of all tables together, so most
// changes that Drifted reports are of other tables. NeedsRepair is true at once if the fixed chains or the jumps to them
// are damaged, as after a flush. Other changes are looked for only after a rest that grows with the number of rules.
func (w *Writer) NeedsRepair() (bool, error) {
	if !w.known {
		return false, nil
	}
	gen, err := w.c.generation()
	if err != nil {
		return false, fmt.Errorf("ask for the nf_tables generation: %w", err)
	}
	switch {
	case gen == w.gen:
		return false, nil
	case !time.Now().Before(w.restUntil):
		return true, nil
	case gen-w.gen == w.checkedLag: // nobody else has written since the last check
		return false, nil
	}
	intact, err := w.baseIntact()
	if err != nil {
		return false, fmt.Errorf("check the fixed iptables chains: %w", err)
	}
	if intact {
		w.checkedLag = gen - w.gen
	}
	return !intact, nil
}

// rest starts the pause after a full read.
func (w *Writer) rest(k *kernel) {
	rules := 0
	for _, c := range k.chains {
		rules += len(c.rules)
	}
	w.restUntil, w.checkedLag = time.Now().Add(time.Duration(max(rules, w.Rules())-freeRules)*restPerRule), 0
}

// baseIntact compares the fixed chains and the jumps to them with the kernel's. It reads no chain of a plan.
func (w *Writer) baseIntact() (bool, error) {
	read := map[chainKey][]fingerprint{}
	var failed error
	prints := func(key chainKey) []fingerprint {
		if _, ok := read[key]; !ok {
			rules, err := w.c.rulesOf(w.family, key)
			if err != nil && !errors.Is(err, errInterrupted) {
				failed = err
			}
			read[key] = nil
			for _, r := range rules {
				read[key] = append(read[key], r.print)
			}
		}
		return read[key]
	}
	for _, c := range w.base.Chains {
		key := chainKey{c.Table, c.Name}
		if h := w.have[key]; h == nil || !slices.Equal(prints(key), h.prints) {
			return false, failed
		}
	}
	for _, j := range w.base.Jumps {
		if !slices.Contains(prints(chainKey{j.Table, j.Chain}), j.Rule.encode(w.family).print) {
			return false, failed
		}
	}
	return true, failed
}
