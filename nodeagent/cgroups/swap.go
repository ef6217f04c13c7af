package cgroups

import "path/filepath"

const (
	swapFile       = "memory.swap.max"   // of v2; absent where the kernel does not count swap by cgroup
	swappinessFile = "memory.swappiness" // of v1
)

// LimitsSwap says whether this host can hold a cgroup to an amount of swap.
func LimitsSwap() bool {
	below, _ := filepath.Glob("/sys/fs/cgroup/*/" + swapFile) // the root has none; the pattern is right
	return Unified() && len(below) > 0
}

// shunSwap does what cgroup v1 can: the group, and those made in it from now on, swap only when the whole host has
// nothing else left to take back.
func (m *Manager) shunSwap(p string) error {
	if dir := filepath.Join(m.v1["memory"], m.place(p)); exists(dir, swappinessFile) {
		return write(dir, swappinessFile, "0")
	}
	return nil
}

// swaps says whether the kernel lets a class swap as it shall, or has no say in that.
func (m *Manager) swaps(p string, l Limits) bool {
	root, file, want := m.root, swapFile, uint64(l.SwapBytes)
	if !m.v2 {
		root, file, want = m.v1["memory"], swappinessFile, 0
	}
	return !exists(filepath.Join(root, m.place(p)), file) || m.is(p, "memory", file, want)
}
