package netrules

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// errRulesDiffer ends a verification at the first confirmed difference.
var errRulesDiffer = errors.New("the kernel's rules differ from the written rules")

// verification is one comparison of the kernel's state with a cache that another goroutine keeps updating. It lists
// objects without the lock, so a listing can be outdated or incomplete. A difference therefore counts only if a lookup
// of that one object confirms it under the lock, when no write is in progress.
type verification struct {
	ctx    context.Context
	lock   sync.Locker
	conn   *conn // for listings; lookups use the writer's socket
	family Family
	err    error // the first error or errRulesDiffer; all later steps are skipped
}

func (v *verification) fail(err error) {
	if v.err == nil {
		v.err = err
	}
}

// check calls matches with the lock held.
func (v *verification) check(matches func() (bool, error)) {
	if v.fail(v.ctx.Err()); v.err != nil {
		return
	}
	v.lock.Lock()
	defer v.lock.Unlock()
	ok, err := matches()
	if v.fail(err); !ok {
		v.fail(errRulesDiffer)
	}
}

// locked calls f with the lock held.
func (v *verification) locked(f func()) {
	v.check(func() (bool, error) { f(); return true, nil })
}

func (v *verification) dump(typ uint16, attrs []byte, f func([]byte)) {
	if v.err == nil {
		v.fail(v.conn.dumpIgnoringWrites(typ, v.family, attrs, f))
	}
}

func (v *verification) listRules(key chainKey) (rules []kernelRule) {
	v.dump(unix.NFT_MSG_GETRULE, key.ruleSelector().b, func(b []byte) { rules = append(rules, parseRule(b)) })
	return rules
}

// checkChain compares a chain with the result of cached, which is called with the lock held.
func (v *verification) checkChain(lookups *conn, key chainKey, cached func() (rules []fingerprint, exists bool)) {
	listed := fingerprintsOf(v.listRules(key))
	v.check(func() (bool, error) {
		want, wanted := cached()
		if len(want) > 0 && slices.Equal(listed, want) {
			return true, nil
		}
		if exists, err := lookups.chainExists(v.family, key); err != nil || exists != wanted {
			return false, err
		}
		rules, err := lookups.listFingerprints(v.family, key)
		return slices.Equal(fingerprintsOf(rules), want), err
	})
}

func (v *verification) result() (intact bool, err error) {
	if errors.Is(v.err, errRulesDiffer) || errors.Is(v.err, unix.ENOENT) { // ENOENT: a table or set is missing
		return false, nil
	}
	return v.err == nil, v.err
}

// forEachLocked calls f for the entries of a map that the lock guards, and releases the lock at short intervals. Entries
// that are added meanwhile may be skipped.
func forEachLocked[K comparable, V any](v *verification, get func() map[K]V, f func(K, V)) {
	v.locked(func() {
		n := 0
		for key, value := range get() {
			f(key, value)
			if n++; n%1024 == 0 {
				v.lock.Unlock()
				v.lock.Lock()
			}
		}
	})
}
