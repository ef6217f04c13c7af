package netrules

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// The cooldown limits the speculative reads of NeedsRepair to less than 1% of the time. The first
	// maxRulesWithoutReadCooldown rules do not count.
	fullReadCooldownPerRule     = 2 * time.Millisecond
	maxRulesWithoutReadCooldown = 500
)

// NeedsRepair reports whether Repair should be called. The kernel has one generation counter for all tables, so most
// changes that Drifted reports concern other tables. NeedsRepair returns true immediately if the fixed chains or the
// jumps to them are damaged, as after a flush. For other changes it waits for a cooldown that grows with the number of
// rules. A caller with many rules should use BaseDamaged and Verify, because Repair delays its updates.
func (w *Writer) NeedsRepair() (bool, error) {
	if time.Now().Before(w.fullReadCooldownUntil) {
		return w.BaseDamaged()
	}
	return w.Drifted()
}

// BaseDamaged reports whether the fixed chains or the jumps to them have changed, as after a flush. Its cost does not
// depend on the number of plans.
func (w *Writer) BaseDamaged() (bool, error) {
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
func (w *Writer) startFullReadCooldown() {
	w.fullReadCooldownUntil, w.externalWritesAtLastCheck = time.Now().Add(time.Duration(w.Rules()-maxRulesWithoutReadCooldown)*fullReadCooldownPerRule), 0
}

// baseRulesIntact compares the fixed chains and the jumps to them with the kernel's. It reads no chain of a plan.
func (w *Writer) baseRulesIntact() (bool, error) {
	read := map[chainKey][]fingerprint{}
	var failed error
	fingerprints := func(key chainKey) []fingerprint {
		if _, ok := read[key]; !ok {
			rules, err := w.conn.listFingerprints(w.family, key)
			if err != nil {
				failed = err
			}
			read[key] = fingerprintsOf(withoutRepeats(rules))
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
		have, want := fingerprints(chainKey{j.Table, j.Chain}), j.Rule.encode(w.family).hash
		if i := slices.Index(have, want); i < 0 || slices.Contains(have[i+1:], want) {
			return false, failed
		}
	}
	return true, failed
}

// Verify reports whether the kernel still has exactly the rules that the Writer wrote. It writes nothing, and returns
// true if the Writer is not synced. One Verify may run concurrently with all methods except Close, if their callers hold
// lock. Verify holds lock only briefly, so updates do not wait for it.
func (w *Writer) Verify(ctx context.Context, lock sync.Locker) (intact bool, err error) {
	v := &verification{ctx: ctx, lock: lock, conn: w.verifyConn, family: w.family}
	var (
		synced         bool
		syncs          int
		externalWrites uint32
		shared         map[chainKey]bool
	)
	v.check(func() (bool, error) {
		if synced = w.cacheValid; !synced {
			return true, nil
		}
		gen, err := w.conn.rulesetGeneration()
		if err != nil {
			return false, err
		}
		syncs, externalWrites, shared = w.syncs, gen-w.expectedGeneration, maps.Clone(w.sharedChains)
		return w.baseRulesIntact()
	})
	if !synced {
		return v.result()
	}
	chains := map[chainKey]bool{}
	v.dump(unix.NFT_MSG_GETCHAIN, nil, func(b []byte) {
		v.locked(func() {
			if key := parseChainKey(b); w.ownsChain(key) && attributeAt(b, unix.NFTA_CHAIN_HOOK) == nil {
				chains[key] = true
			}
		})
	})
	forEachLocked(v, func() map[chainKey]*cachedChain { return w.cachedChains }, func(key chainKey, _ *cachedChain) { chains[key] = true })
	for key := range chains {
		if shared[key] {
			w.verifySharedChain(v, key)
			continue
		}
		v.checkChain(w.conn, key, func() ([]fingerprint, bool) {
			if c := w.cachedChains[key]; c != nil {
				return c.fingerprints, true
			}
			return nil, false
		})
	}
	v.locked(func() {
		if w.syncs == syncs { // The writes that preceded this verification did no harm.
			w.expectedGeneration += externalWrites
			w.externalWritesAtLastCheck = 0
		}
	})
	return v.result()
}

// verifySharedChain confirms differences rule by rule, because a shared chain is too long to read under the lock.
func (w *Writer) verifySharedChain(v *verification, key chainKey) {
	cached := func() *cachedChain {
		if c := w.cachedChains[key]; c != nil {
			return c
		}
		return &cachedChain{} // A concurrent Sync failed.
	}
	var tail []fingerprint
	v.check(func() (bool, error) {
		tail = cached().fingerprints
		return w.conn.chainExists(w.family, key)
	})
	// A concurrent deletion can make a listing skip the fixed rules at the end, but only at a datagram boundary.
	var entries []kernelRule
	for attempt := 1; v.err == nil; attempt++ {
		rules := withoutRepeats(v.listRules(key))
		if n := len(rules) - len(tail); n >= 0 && slices.Equal(fingerprintsOf(rules[n:]), tail) {
			entries = rules[:n]
			break
		}
		if attempt == 5 {
			v.fail(errRulesDiffer)
		}
	}
	unmatched := make(map[kernelRule]bool, len(entries)) // rules that are either listed or cached, but not both
	for _, r := range entries {
		unmatched[r] = true
	}
	forEachLocked(v, func() map[fingerprint]uint64 { return cached().handles }, func(hash fingerprint, handle uint64) {
		if r := (kernelRule{handle: handle, hash: hash}); unmatched[r] {
			delete(unmatched, r)
		} else {
			unmatched[r] = true
		}
	})
	for r := range unmatched {
		v.check(func() (bool, error) {
			exists, err := w.conn.ruleExists(w.family, key, r)
			return exists == (cached().handles[r.hash] == r.handle), err
		})
	}
}
