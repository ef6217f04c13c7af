package cgroups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/opencontainers/cgroups/fscommon"
)

// Classes holds the limits of the QoS-level cgroups, which are the parents of the pod cgroups.
type Classes struct {
	All       Limits // the kubepods cgroup, which contains all pods
	Burstable Limits // the cgroup of all Burstable pods
	// The BestEffort cgroup always has the minimum CPU weight.
}

// EnsureClasses reconciles the QoS-level cgroups. It writes only when the kernel's values differ, so it can be called
// periodically. A memory limit below the current usage would cause OOM kills, so it is deferred, with an error, until
// usage drops. EnsureClasses must not be called concurrently.
func (m *Manager) EnsureClasses(c Classes) error {
	errs := []error{m.restoreOOMGroup()}
	for _, bytes := range []*int64{&c.All.MemoryBytes, &c.All.MemoryMin, &c.All.MemoryLow, &c.All.SwapBytes, &c.Burstable.MemoryLow, &c.Burstable.SwapBytes} {
		*bytes &^= int64(os.Getpagesize() - 1) // the kernel rounds down to whole pages
	}
	for _, g := range []struct {
		path string
		l    Limits
	}{{"/kubepods", c.All}, {"/kubepods/burstable", c.Burstable}, {"/kubepods/besteffort", Limits{}}} {
		if m.limitsMatchExceptMemory(g.path, g.l) && m.memoryLimitMatches(g.path, g.l) {
			continue
		}
		if used, err := m.workingSet(m.place(g.path)); err == nil && !m.memoryLimitMatches(g.path, g.l) && used >= g.l.MemoryBytes {
			errs = append(errs, fmt.Errorf("pods use %d MiB of memory, so their total limit of %d MiB is not enforced until usage drops; see capacity and systemReserved in noded.yaml", used>>20, g.l.MemoryBytes>>20))
			if g.l.MemoryBytes = 0; m.limitsMatchExceptMemory(g.path, g.l) {
				continue
			}
		}
		if err := m.ensure(g.path, g.l); err != nil {
			errs = append(errs, fmt.Errorf("cgroup %s: %w", m.place(g.path), err))
		}
	}
	return errors.Join(errs...)
}

// limitsMatchExceptMemory reports whether a QoS cgroup has all desired settings other than the memory limit.
func (m *Manager) limitsMatchExceptMemory(p string, l Limits) bool {
	if l.Pids > 0 && (m.v2 || m.v1["pids"] != "") && !m.fileEquals(p, "pids", "pids.max", uint64(l.Pids)) {
		return false
	}
	if !m.v2 {
		return m.fileEquals(p, "cpu", "cpu.shares", max(l.CPUShares, minShares)) && m.swapMatches(p, l)
	}
	return m.fileEquals(p, "", "cpu.weight", WeightFromShares(l.CPUShares)) && m.swapMatches(p, l) &&
		m.fileEquals(p, "", "memory.min", uint64(l.MemoryMin)) && m.fileEquals(p, "", "memory.low", uint64(l.MemoryLow))
}

// memoryLimitMatches reports whether a QoS cgroup has the desired memory limit, or none is desired.
func (m *Manager) memoryLimitMatches(p string, l Limits) bool {
	file := "memory.limit_in_bytes"
	if m.v2 {
		file = "memory.max"
	}
	return l.MemoryBytes == 0 || m.fileEquals(p, "memory", file, uint64(l.MemoryBytes))
}

func (m *Manager) fileEquals(p, controller, file string, want uint64) bool {
	root := m.root
	if !m.v2 {
		root = m.v1[controller]
	}
	got, err := fscommon.GetCgroupParamUint(filepath.Join(root, m.place(p)), file)
	return err == nil && got == want
}
