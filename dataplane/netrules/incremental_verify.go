package netrules

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// Verify reports whether the kernel's table still has exactly what was committed. It follows the contract of
// Writer.Verify.
func (l *IncrementalTable) Verify(ctx context.Context, lock sync.Locker) (intact bool, err error) {
	v := &verification{ctx: ctx, lock: lock, conn: l.verifyConn, family: l.table.family}
	var (
		synced         bool
		reads          int
		externalWrites uint32
	)
	v.check(func() (bool, error) {
		gen, err := l.table.conn.rulesetGeneration()
		synced, reads, externalWrites = l.cacheValid, l.reads, gen-l.expectedGeneration
		l.verifications++
		return true, err
	})
	if !synced {
		return v.result()
	}
	chains, matches, err := l.readSchema(v.conn.dumpIgnoringWrites)
	if v.fail(err); !matches {
		v.fail(errRulesDiffer)
	}
	forEachLocked(v, func() map[string]*Item { return l.chains.items }, func(name string, _ *Item) { chains = append(chains, name) })
	slices.Sort(chains)
	for _, name := range slices.Compact(chains) {
		v.checkChain(l.table.conn, chainKey{l.table.name, name}, func() (rules []fingerprint, exists bool) {
			it := l.chains.items[name]
			if it == nil || !it.inKernel {
				return nil, false
			}
			for p := range slices.Chunk([]byte(it.kernelValue), len(fingerprint{})) {
				rules = append(rules, fingerprint(p))
			}
			return rules, true
		})
	}
	for _, s := range l.schema.Sets {
		if s.Timed == 0 {
			l.verifyElements(v, s)
		}
	}
	v.locked(func() {
		if l.reads == reads { // The writes that preceded this verification did no harm.
			l.expectedGeneration += externalWrites
		}
	})
	return v.result()
}

func (l *IncrementalTable) verifyElements(v *verification, s SetType) {
	items := func() map[string]*Item { return l.elementsBySet[s.Name].items }
	var unmatched []string
	v.dump(unix.NFT_MSG_GETSETELEM, l.elementSelector(s).b, func(b []byte) {
		v.locked(func() {
			cached := items()
			s.forEachElement(b, func(key, value []byte) {
				if it := cached[string(key)]; it != nil && it.inKernel && it.kernelValue == string(value) {
					it.verifiedIn = l.verifications
				} else {
					unmatched = append(unmatched, string(key))
				}
			})
		})
	})
	forEachLocked(v, items, func(key string, it *Item) {
		if it.verifiedIn != l.verifications {
			unmatched = append(unmatched, key)
		}
	})
	for _, key := range unmatched {
		v.check(func() (bool, error) {
			value, exists, err := l.getElement(s, key)
			if it := items()[key]; it != nil && it.inKernel {
				return exists && value == it.kernelValue, err
			}
			return !exists, err
		})
	}
}

// getElement looks up one element in the kernel.
func (l *IncrementalTable) getElement(s SetType, key string) (value string, exists bool, err error) {
	selector := l.elementSelector(s)
	end := selector.beginNested(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
	appendElement(&selector, key, 0, "")
	end()
	exists, err = l.table.conn.get(unix.NFT_MSG_GETSETELEM, l.table.family, selector.b, func(b []byte) {
		s.forEachElement(b, func(_, v []byte) { value = string(v) })
	})
	return value, exists, err
}
