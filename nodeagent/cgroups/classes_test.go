package cgroups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
)

// ownTree is a Manager over the kernel's cgroups, below one of the test's own.
func ownTree(t *testing.T) *Manager {
	t.Helper()
	m, err := New(Cgroupfs)
	if err != nil {
		t.Fatal(err)
	}
	own := fmt.Sprintf("tripod-test-%d", os.Getpid())
	if m.v2 {
		if err := enableControllers(m.root); err != nil {
			t.Fatal(err)
		}
		m.root = filepath.Join(m.root, own)
	} else {
		for c, root := range m.v1 {
			if m.v1[c] = filepath.Join(root, own); c != "cpu" && c != "memory" && c != "pids" {
				delete(m.v1, c)
			}
		}
	}
	for _, root := range append([]string{m.root}, m.v1["cpu"], m.v1["memory"], m.v1["pids"]) {
		if strings.HasSuffix(root, own) {
			if err := os.MkdirAll(root, 0o755); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if err := removeTree(root); err != nil {
					t.Error(err)
				}
			})
		}
	}
	return m
}

// held is what the kernel has of a class: its weight, in the scale of its version,
// and the limit of memory.
func held(t *testing.T, m *Manager, class string) string {
	t.Helper()
	weight, memory := filepath.Join(m.v1["cpu"], class, "cpu.shares"), filepath.Join(m.v1["memory"], class, "memory.limit_in_bytes")
	if m.v2 {
		weight, memory = filepath.Join(m.root, class, "cpu.weight"), filepath.Join(m.root, class, "memory.max")
	}
	return strings.TrimSpace(file(t, weight)) + " " + strings.TrimSpace(file(t, memory))
}

// TestBestEffortPodsDoNotOutweighOthers: the classes weigh in the kernel what their
// pods ask for, also where an earlier noded or somebody else gave them other weights.
func TestBestEffortPodsDoNotOutweighOthers(t *testing.T) {
	m := ownTree(t)
	for _, qos := range []v1.PodQOSClass{v1.PodQOSGuaranteed, v1.PodQOSBurstable, v1.PodQOSBestEffort} {
		if err := m.Ensure("u", qos, Limits{}); err != nil {
			t.Fatal(err)
		}
	}
	weight := func(shares uint64) string {
		if m.v2 {
			return fmt.Sprint(WeightFromShares(shares))
		}
		return fmt.Sprint(shares)
	}
	check := func(all, burstable uint64, memory string) {
		t.Helper()
		for class, want := range map[string]string{"kubepods": weight(all) + " " + memory, "kubepods/burstable": weight(burstable) + " ", "kubepods/besteffort": weight(2) + " "} {
			if got := held(t, m, class); !strings.HasPrefix(got, want) {
				t.Errorf("%s has %s, want %s", class, got, want)
			}
		}
	}
	c := Classes{All: Limits{CPUShares: 4096, MemoryBytes: 1<<30 + 5}, Burstable: Limits{CPUShares: 1536}}
	for range 2 {
		if err := m.EnsureClasses(c); err != nil {
			t.Fatal(err)
		}
		check(4096, 1536, "1073741824")
	}
	c.Burstable.CPUShares = 3000
	if err := errors.Join(m.ensure("/kubepods/besteffort", Limits{CPUShares: 1024}), m.EnsureClasses(c)); err != nil {
		t.Fatal(err)
	}
	check(4096, 3000, "1073741824")
}

// TestSwapIsGivenAndTakenBack: on cgroup v2 the classes follow the setting both ways; v1 always shuns swap.
func TestSwapIsGivenAndTakenBack(t *testing.T) {
	m := ownTree(t)
	for _, swap := range []int64{0, 1 << 30, 0} {
		if err := errors.Join(m.EnsureClasses(Classes{All: Limits{SwapBytes: swap + 5}, Burstable: Limits{SwapBytes: swap}}), m.Ensure("u", v1.PodQOSGuaranteed, Limits{})); err != nil {
			t.Fatal(err)
		}
		for group, want := range map[string]int64{"kubepods": swap, "kubepods/burstable": swap, "kubepods/besteffort": 0, "kubepods/podu": 0} {
			at := filepath.Join(m.root, group, swapFile)
			if !m.v2 {
				at, want = filepath.Join(m.v1["memory"], group, swappinessFile), 0
			}
			if got := strings.TrimSpace(file(t, at)); got != fmt.Sprint(want) {
				t.Errorf("%s is %s, want %d", at, got, want)
			}
		}
	}
}

// TestPodsThatTakeTooMuchAreNotKilled when they are first limited together.
func TestPodsThatTakeTooMuchAreNotKilled(t *testing.T) {
	root := t.TempDir()
	m := &Manager{driver: Cgroupfs, v2: true, root: root}
	put(t, root+"/kubepods/memory.current", "5000000")
	put(t, root+"/kubepods/memory.stat", "inactive_file 0\n")
	c := Classes{All: Limits{CPUShares: 4096, MemoryBytes: 4096000}}
	if err := m.EnsureClasses(c); err == nil || !strings.Contains(err.Error(), "systemReserved") {
		t.Errorf("%v", err)
	}
	if got := file(t, root+"/kubepods/memory.max"); got != "max" {
		t.Errorf("limited to %s", got)
	}
	put(t, root+"/kubepods/memory.current", "4000000")
	if err := m.EnsureClasses(c); err != nil {
		t.Error(err)
	}
	put(t, root+"/kubepods/memory.current", "4096000") // full, and limited already
	c.All.CPUShares = 2048
	if err := m.EnsureClasses(c); err != nil {
		t.Error(err)
	}
	if got := file(t, root+"/kubepods/memory.max"); got != "4096000" {
		t.Errorf("limited to %s", got)
	}
}

// TestClassesOfSystemd are slices, whose properties systemd keeps.
func TestClassesOfSystemd(t *testing.T) {
	u := &fakeUnits{started: map[string]map[string]any{}}
	m := &Manager{driver: Systemd, v2: true, root: t.TempDir(), units: u}
	c := Classes{All: Limits{CPUShares: 4096, MemoryBytes: 1 << 30}, Burstable: Limits{CPUShares: 1536}}
	if err := m.EnsureClasses(c); err != nil {
		t.Fatal(err)
	}
	for slice, want := range map[string]uint64{"kubepods.slice": 157, "kubepods-burstable.slice": 59, "kubepods-besteffort.slice": 1} {
		if p := u.started[slice]; p["CPUWeight"] != want {
			t.Errorf("%s: %v, want the weight %d", slice, p, want)
		}
	}
	if p := u.started["kubepods.slice"]; p["MemoryMax"] != uint64(1<<30) || p["MemorySwapMax"] != uint64(0) {
		t.Errorf("all pods: %v", p)
	}
}
