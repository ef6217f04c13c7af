package cgroups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Classes are the limits of the cgroups above the pods' own.
type Classes struct {
	All       Limits // of all pods of the node together
	Burstable Limits // of those that may take more than they ask for
	// Those that ask for nothing always have the least.
}

// EnsureClasses gives the classes their limits where the kernel has others, so that it
// may be called again and again. Pods that take more memory than all of them together
// shall have are not made to give it back, which would kill some: their limit waits,
// with an error, until they take less. It has one caller at a time.
func (m *Manager) EnsureClasses(c Classes) error {
	errs := []error{m.keepWhole()}
	for _, bytes := range []*int64{&c.All.MemoryBytes, &c.All.MemoryMin, &c.All.MemoryLow, &c.All.SwapBytes, &c.Burstable.MemoryLow, &c.Burstable.SwapBytes} {
		*bytes &^= int64(os.Getpagesize() - 1) // as the kernel rounds it
	}
	for _, g := range []struct {
		path string
		l    Limits
	}{{"/kubepods", c.All}, {"/kubepods/burstable", c.Burstable}, {"/kubepods/besteffort", Limits{}}} {
		if m.weighs(g.path, g.l) && m.bounds(g.path, g.l) {
			continue
		}
		if used, err := m.workingSet(m.place(g.path)); err == nil && !m.bounds(g.path, g.l) && used >= g.l.MemoryBytes {
			errs = append(errs, fmt.Errorf("pods use %d MiB of memory and shall have %d: not limited until they use less; see capacity and systemReserved in noded.yaml", used>>20, g.l.MemoryBytes>>20))
			if g.l.MemoryBytes = 0; m.weighs(g.path, g.l) {
				continue
			}
		}
		if err := m.ensure(g.path, g.l); err != nil {
			errs = append(errs, fmt.Errorf("cgroup %s: %w", m.place(g.path), err))
		}
	}
	return errors.Join(errs...)
}

// weighs says whether the kernel has all that a class shall have but for its limit of memory.
func (m *Manager) weighs(p string, l Limits) bool {
	if l.Pids > 0 && (m.v2 || m.v1["pids"] != "") && !m.is(p, "pids", "pids.max", uint64(l.Pids)) {
		return false
	}
	if !m.v2 {
		return m.is(p, "cpu", "cpu.shares", max(l.CPUShares, minShares)) && m.swaps(p, l)
	}
	return m.is(p, "", "cpu.weight", WeightFromShares(l.CPUShares)) && m.swaps(p, l) &&
		m.is(p, "", "memory.min", uint64(l.MemoryMin)) && m.is(p, "", "memory.low", uint64(l.MemoryLow))
}

// bounds says whether the kernel holds a class to its limit of memory, if it has one.
func (m *Manager) bounds(p string, l Limits) bool {
	file := "memory.limit_in_bytes"
	if m.v2 {
		file = "memory.max"
	}
	return l.MemoryBytes == 0 || m.is(p, "memory", file, uint64(l.MemoryBytes))
}

func (m *Manager) is(p, controller, file string, want uint64) bool {
	root := m.root
	if !m.v2 {
		root = m.v1[controller]
	}
	b, err := os.ReadFile(filepath.Join(root, m.place(p), file))
	return err == nil && strings.TrimSpace(string(b)) == strconv.FormatUint(want, 10)
}
