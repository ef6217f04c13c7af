package cgroups

import "path/filepath"

const (
	swapLimitFile  = "memory.swap.max"   // cgroup v2; absent without swap accounting
	swappinessFile = "memory.swappiness" // cgroup v1
)

// LimitsSwap reports whether this host supports swap limits per cgroup.
func LimitsSwap() bool {
	matches, _ := filepath.Glob("/sys/fs/cgroup/*/" + swapLimitFile) // the root cgroup lacks the file; Glob fails only on a malformed pattern
	return Unified() && len(matches) > 0
}

// minimizeSwappiness sets swappiness to 0 on cgroup v1. The cgroup and its future children then swap only when the host
// has nothing else to reclaim.
func (m *Manager) minimizeSwappiness(p string) error {
	if dir := filepath.Join(m.v1["memory"], m.place(p)); exists(dir, swappinessFile) {
		return write(dir, swappinessFile, "0")
	}
	return nil
}

// swapMatches reports whether a QoS cgroup has the desired swap setting, or the kernel does not support the setting.
func (m *Manager) swapMatches(p string, l Limits) bool {
	root, file, want := m.root, swapLimitFile, uint64(l.SwapBytes)
	if !m.v2 {
		root, file, want = m.v1["memory"], swappinessFile, 0
	}
	return !exists(filepath.Join(root, m.place(p)), file) || m.fileEquals(p, "memory", file, want)
}
