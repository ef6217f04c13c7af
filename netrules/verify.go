package netrules

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// A full read takes about 20 µs per rule and blocks updates. A cooldown of fullReadCooldownPerRule limits speculative reads
	// to 1% of the time. The first maxRulesWithoutReadCooldown rules do not count.
	fullReadCooldownPerRule     = 2 * time.Millisecond
	maxRulesWithoutReadCooldown = 500
)

// NeedsRepair reports whether Repair should be called. The kernel has one generation counter for all tables, so most
// changes that Drifted reports concern other tables. NeedsRepair returns true immediately if the fixed chains or the
// jumps to them are damaged, as after a flush. For other changes it waits for a cooldown that grows with the number of
// rules.
func (w *Writer) NeedsRepair() (bool, error) {
	if !w.cacheValid {
		return false, nil
	}
	gen, err := w.conn.rulesetGeneration()
	if err != nil {
		return false, fmt.Errorf("get the nf_tables generation: %w", err)
	}
	switch {
	case gen == w.expectedGeneration:
		return false, nil
	case !time.Now().Before(w.fullReadCooldownUntil):
		return true, nil
	case gen-w.expectedGeneration == w.externalWritesAtLastCheck: // nobody else has written since the last check
		return false, nil
	}
	intact, err := w.baseRulesIntact()
	if err != nil {
		return false, fmt.Errorf("check the fixed iptables chains: %w", err)
	}
	if intact {
		w.externalWritesAtLastCheck = gen - w.expectedGeneration
	}
	return !intact, nil
}

// startFullReadCooldown starts the pause after a full read.
func (w *Writer) startFullReadCooldown(k *kernelState) {
	rules := 0
	for _, c := range k.chains {
		rules += len(c.rules)
	}
	w.fullReadCooldownUntil, w.externalWritesAtLastCheck = time.Now().Add(time.Duration(max(rules, w.Rules())-maxRulesWithoutReadCooldown)*fullReadCooldownPerRule), 0
}

// baseRulesIntact compares the fixed chains and the jumps to them with the kernel's. It reads no chain of a plan.
func (w *Writer) baseRulesIntact() (bool, error) {
	read := map[chainKey][]fingerprint{}
	var failed error
	fingerprints := func(key chainKey) []fingerprint {
		if _, ok := read[key]; !ok {
			rules, err := w.conn.listRules(w.family, key)
			if err != nil && !errors.Is(err, errDumpInterrupted) {
				failed = err
			}
			read[key] = nil
			for _, r := range rules {
				read[key] = append(read[key], r.hash)
			}
		}
		return read[key]
	}
	for _, c := range w.base.Chains {
		key := chainKey{c.Table, c.Name}
		if h := w.cachedChains[key]; h == nil || !slices.Equal(fingerprints(key), h.fingerprints) {
			return false, failed
		}
	}
	for _, j := range w.base.Jumps {
		if !slices.Contains(fingerprints(chainKey{j.Table, j.Chain}), j.Rule.encode(w.family).hash) {
			return false, failed
		}
	}
	return true, failed
}
