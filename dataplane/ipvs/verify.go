package ipvs

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"sync"

	"github.com/tripod-cluster/tripod/dataplane"
)

// errDiffers ends a verification at the first difference.
var errDiffers = errors.New("the kernel's state differs")

// NeedsVerification returns false, because Maintain already repairs the rules that other programs are likely to flush.
func (b *Backend) NeedsVerification() bool { return false }

// Verify reports whether the kernel still has what the backend wrote. It writes nothing. It may run concurrently with
// Update, Delete and Maintain if their caller holds lock, which Verify only holds for a few objects at a time.
func (b *Backend) Verify(ctx context.Context, lock sync.Locker) (intact bool, err error) {
	lock.Lock()
	defer lock.Unlock()
	v := &verification{Backend: b, ctx: ctx, lock: lock}
	if config, err := b.vs.GetConfig(); err != nil || config.TimeoutTCP == kernelIdleTimeout {
		return false, err
	}
	for _, f := range b.families {
		if !f.active {
			continue
		}
		for _, check := range []func(*family) error{v.checkAddresses, v.checkSets, v.checkServers, v.checkRules} {
			if err := check(f); errors.Is(err, errDiffers) {
				b.log.Debug("the IPVS state needs a repair", "family", f.f, "reason", err)
				return false, nil
			} else if err != nil {
				return false, fmt.Errorf("%s: %w", f.f, err)
			}
		}
	}
	return true, nil
}

// verification is one call of Verify. Its methods are called with the lock held, and release it in between.
type verification struct {
	*Backend
	ctx  context.Context
	lock sync.Locker
}

func (v *verification) withoutLock(f func()) {
	v.lock.Unlock()
	defer v.lock.Lock()
	f()
}

// checkEach checks the items, and lets a waiting update run after each chunk of them. An iteration over a map stays
// valid while that update changes the map.
func checkEach[T any](v *verification, items iter.Seq[T], chunk int, check func(T) error) error {
	n := 0
	for item := range items {
		err := check(item)
		if n++; err == nil && n%chunk == 0 {
			v.withoutLock(func() { err = v.ctx.Err() })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// These chunk sizes apply to checks with and without a system call.
const kernelChunk, memoryChunk = 4, 512

// writeLog records which members of a set are written during a verification. It is nil at other times.
type writeLog[K comparable] map[K]bool

func (l writeLog[K]) add(members []K) {
	if l != nil {
		for _, k := range members {
			l[k] = true
		}
	}
}

// checkMembers compares a dump with those members of refs that it covers. It skips members that are written meanwhile.
// Such a write can also make the dump miss other members, so a difference is then checked again.
func checkMembers[K comparable](v *verification, refs map[K]int, written *writeLog[K], covers func(K) bool, dump func() (map[K]bool, error)) (err error) {
	defer func() { *written = nil }()
	const attempts = 3
	for range attempts {
		*written = writeLog[K]{}
		var have map[K]bool
		if v.withoutLock(func() { have, err = dump() }); err != nil {
			return err
		}
		check := func(k K) error {
			if covers(k) && have[k] != (refs[k] > 0) && !(*written)[k] {
				return fmt.Errorf("%w at %v", errDiffers, k)
			}
			return nil
		}
		if err = checkEach(v, maps.Keys(refs), memoryChunk, check); err == nil {
			err = checkEach(v, maps.Keys(have), memoryChunk, check)
		}
		if !errors.Is(err, errDiffers) || len(*written) == 0 {
			break
		}
	}
	return err
}

func (v *verification) checkAddresses(f *family) error {
	index := int(v.device.Load())
	if link, err := v.nl.LinkByName(deviceName); err != nil || link.Attrs().Index != index {
		return fmt.Errorf("%w at the interface %s", errDiffers, deviceName)
	}
	return checkMembers(v, v.dev.refs, &v.dev.written,
		func(a netip.Addr) bool { return dataplane.FamilyOf(a) == f.f && !a.IsLinkLocalUnicast() },
		func() (map[netip.Addr]bool, error) { return deviceAddrs(v.verifyRoute, index, f.f) })
}

func (v *verification) checkSets(f *family) error {
	for name := range setTypes {
		if number, err := f.set.number(name.of(f.f)); err != nil || number != f.set.names[name] {
			return fmt.Errorf("%w at the IP set %s", errDiffers, name.of(f.f))
		}
		err := checkMembers(v, f.set.refs, &f.set.written,
			func(e entry) bool { return e.set == name },
			func() (map[entry]bool, error) { return listSet(v.verifyNetfilter, name, f.f) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *verification) checkServers(f *family) error {
	err := checkEach(v, maps.Keys(f.table.virtual), kernelChunk, func(k serverKey) error {
		have, err := f.table.readServer(k)
		if err == nil && (have == nil || !have.equal(f.table.virtual[k])) {
			return fmt.Errorf("%w at the virtual server %s", errDiffers, k)
		}
		return err
	})
	if err != nil {
		return err
	}
	// If two Services claim the same external address and port, one can have removed the server that the other needs.
	return checkEach(v, maps.Values(f.have), memoryChunk, func(w *wanted) error {
		for _, s := range w.servers {
			if have := f.table.virtual[s.key]; have == nil || len(have.active) == 0 {
				return fmt.Errorf("%w at the virtual server %s", errDiffers, s.key)
			}
		}
		return nil
	})
}

func (v *verification) checkRules(f *family) (err error) {
	var intact bool
	if v.withoutLock(func() { intact, err = f.w.Verify(v.ctx, v.lock) }); err == nil && !intact {
		return fmt.Errorf("%w in the iptables rules", errDiffers)
	}
	return err
}
