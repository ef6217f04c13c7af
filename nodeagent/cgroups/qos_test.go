package cgroups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// newKernelManager returns a Manager for real cgroups, rooted in a cgroup that is private to the test.
func newKernelManager(t *testing.T) *Manager {
	t.Helper()
	prerequisite.Root(t)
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

// weightAndMemoryLimit returns a cgroup's CPU shares (v1) or weight (v2), and its memory limit.
func weightAndMemoryLimit(t *testing.T, m *Manager, class string) string {
	t.Helper()
	weight, memory := filepath.Join(m.v1["cpu"], class, "cpu.shares"), filepath.Join(m.v1["memory"], class, "memory.limit_in_bytes")
	if m.v2 {
		weight, memory = filepath.Join(m.root, class, "cpu.weight"), filepath.Join(m.root, class, "memory.max")
	}
	return strings.TrimSpace(file(t, weight)) + " " + strings.TrimSpace(file(t, memory))
}

// The CPU weights of the QoS cgroups follow the pods' requests, even if an older noded or another program set different
// weights.
func TestEnsureClasses_CPUWeights(t *testing.T) {
	m := newKernelManager(t)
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
			if got := weightAndMemoryLimit(t, m, class); !strings.HasPrefix(got, want) {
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

// On cgroup v2 the swap limit can be raised and lowered. On v1 swappiness is always 0.
func TestEnsureClasses_SwapLimit(t *testing.T) {
	m := newKernelManager(t)
	for _, swap := range []int64{0, 1 << 30, 0} {
		if err := errors.Join(m.EnsureClasses(Classes{All: Limits{SwapBytes: swap + 5}, Burstable: Limits{SwapBytes: swap}}), m.Ensure("u", v1.PodQOSGuaranteed, Limits{})); err != nil {
			t.Fatal(err)
		}
		for group, want := range map[string]int64{"kubepods": swap, "kubepods/burstable": swap, "kubepods/besteffort": 0, "kubepods/podu": 0} {
			at := filepath.Join(m.root, group, swapLimitFile)
			if !m.v2 {
				at, want = filepath.Join(m.v1["memory"], group, swappinessFile), 0
			}
			if got := strings.TrimSpace(file(t, at)); got != fmt.Sprint(want) {
				t.Errorf("%s is %s, want %d", at, got, want)
			}
		}
	}
}

// Setting the total memory limit for the first time must not OOM-kill pods that already exceed it.
func TestEnsureClasses_DefersLimitBelowUsage(t *testing.T) {
	root := t.TempDir()
	m := &Manager{driver: Cgroupfs, v2: true, root: root}
	fakeV2Cgroups(t, root, "kubepods", "kubepods/burstable", "kubepods/besteffort")
	put(t, root+"/kubepods/memory.current", "5000000")
	put(t, root+"/kubepods/memory.stat", "inactive_file 0\n")
	c := Classes{All: Limits{CPUShares: 4096, MemoryBytes: 4096000}}
	if err := m.EnsureClasses(c); err == nil || !strings.Contains(err.Error(), "systemReserved") {
		t.Errorf("got %v, want an error that mentions systemReserved", err)
	}
	if got := file(t, root+"/kubepods/memory.max"); got != "max" {
		t.Errorf("got memory.max %s, want max", got)
	}
	put(t, root+"/kubepods/memory.current", "4000000")
	if err := m.EnsureClasses(c); err != nil {
		t.Error(err)
	}
	put(t, root+"/kubepods/memory.current", "4096000") // usage reaches the limit that is already set
	c.All.CPUShares = 2048
	if err := m.EnsureClasses(c); err != nil {
		t.Error(err)
	}
	if got := file(t, root+"/kubepods/memory.max"); got != "4096000" {
		t.Errorf("got memory.max %s, want 4096000", got)
	}
}

// With the systemd driver, the QoS cgroups are slices and their limits are unit properties.
func TestEnsureClasses_SystemdSlices(t *testing.T) {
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
		t.Errorf("kubepods.slice: got %v, want 1 GiB of memory and no swap", p)
	}
}
