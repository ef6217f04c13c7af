package cgroups

// The tests and the benchmark in this file and in library_systemd_test.go are the evidence for
// docs/decisions/0032-cgroups-library.md. If a TestLibrary test fails after a library upgrade, revisit that decision.

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	libcgroups "github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/fs"
	"github.com/opencontainers/cgroups/fs2"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
)

func TestMain(m *testing.M) {
	libcgroups.TestMode = true // lets the library use ordinary directories as cgroups
	m.Run()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeV2Cgroups creates the cgroup.controllers file, which the kernel provides in every v2 cgroup.
func fakeV2Cgroups(t *testing.T, root string, groups ...string) {
	t.Helper()
	for _, group := range groups {
		put(t, filepath.Join(root, group, "cgroup.controllers"), "cpu memory pids")
	}
}

// startProcessInPod creates the real cgroup of the Guaranteed pod "u" with one process, and returns its memory directory.
func startProcessInPod(t *testing.T, m *Manager) string {
	t.Helper()
	must(t, m.Ensure("u", v1.PodQOSGuaranteed, Limits{}))
	root := m.root
	if !m.v2 {
		root = m.v1["memory"]
	}
	dir := filepath.Join(root, m.dir("u", v1.PodQOSGuaranteed))
	must(t, os.Mkdir(dir+"/container", 0o755))
	cmd := exec.CommandContext(t.Context(), "sleep", "100")
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the canceled context has killed it
	must(t, write(dir+"/container", "cgroup.procs", strconv.Itoa(cmd.Process.Pid)))
	return dir
}

func TestEnsure_UpdatesRunningPod(t *testing.T) {
	m := newKernelManager(t)
	dir := startProcessInPod(t, m)
	libcgroups.TestMode = false
	defer func() { libcgroups.TestMode = true }()
	for _, want := range []Limits{{CPUShares: 1 << 30, CPUQuota: 12345, MemoryBytes: 64 << 20, Pids: 10}, {MemoryBytes: 128 << 20}, {}} {
		must(t, m.Ensure("u", v1.PodQOSGuaranteed, want))
		got, err := m.Tree().Read(m.dir("u", v1.PodQOSGuaranteed), true)
		must(t, err)
		if int64(got.Quota) != want.CPUQuota || int64(got.MemoryLimit) != want.MemoryBytes || int64(got.ThreadLimit) != want.Pids {
			t.Errorf("got %+v, want the limits %+v", got, want)
		}
		if pids := cgroupPIDs(dir + "/container"); len(pids) != 1 {
			t.Errorf("got processes %v, want one", pids)
		}
	}
}

func TestLibrary_RemoveWaitsOnBusyCgroup(t *testing.T) {
	dir := startProcessInPod(t, newKernelManager(t))
	start := time.Now()
	if err := libcgroups.RemovePath(dir); !errors.Is(err, unix.EBUSY) || time.Since(start) < time.Second {
		t.Errorf("got %v after %v, want EBUSY after at least a second", err, time.Since(start))
	}
}

func TestLibrary_CreateObeysUmask(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pod")
	defer unix.Umask(unix.Umask(0o077)) // as in noded.service
	manager, err := fs.NewManager(&libcgroups.Cgroup{Resources: &libcgroups.Resources{}}, map[string]string{"memory": dir})
	must(t, err)
	must(t, manager.Apply(-1))
	info, err := os.Stat(dir)
	must(t, err)
	if got := info.Mode().Perm(); got != 0o700 {
		t.Errorf("got mode %o, want 700", got)
	}
}

func TestLibrary_WeightScaleDiffers(t *testing.T) {
	if got := libcgroups.ConvertCPUSharesToCgroupV2Value(1024); got != 100 {
		t.Errorf("got weight %d for one CPU, want 100 (WeightFromShares gives %d)", got, WeightFromShares(1024))
	}
}

var usageStatsOptions = &libcgroups.StatsOptions{Controllers: libcgroups.CPU | libcgroups.Memory}

func TestLibrary_MissingFilesReadAsZero(t *testing.T) {
	root := writeStatsFixture(t) + "/two"
	read := func(group string) libcgroups.MemoryStats {
		manager, err := fs2.NewManager(&libcgroups.Cgroup{}, root+group)
		must(t, err)
		stats, err := manager.Stats(usageStatsOptions)
		must(t, err)
		return stats.MemoryStats
	}
	if got := read("/removed").Usage.Usage; got != 0 {
		t.Errorf("removed cgroup: got usage %d, want 0", got)
	}
	must(t, errors.Join(os.Remove(root+"/g/memory.swap.current"), os.Remove(root+"/g/memory.swap.max")))
	if got := read("/g").SwapOnlyUsage.Limit; got != 0 {
		t.Errorf("without swap accounting: got swap limit %d, want 0", got)
	}
}

// BenchmarkRead compares Tree.Read with the library, on an empty real cgroup and on a cgroup v2 fixture.
func BenchmarkRead(b *testing.B) {
	m, err := New(Cgroupfs)
	must(b, err)
	host, group := m.Tree(), "/tripod-bench-"+strconv.Itoa(os.Getpid())
	for _, root := range m.roots() {
		must(b, os.Mkdir(root+group, 0o755))
		b.Cleanup(func() { must(b, os.Remove(root+group)) })
	}
	b.Run("kernel", func(b *testing.B) { benchmarkRead(b, host, group) })
	b.Run("v2-fixture", func(b *testing.B) { benchmarkRead(b, Tree{Unified: writeStatsFixture(b) + "/two"}, "/g") })
}

func benchmarkRead(b *testing.B, tree Tree, group string) {
	config := &libcgroups.Cgroup{Resources: &libcgroups.Resources{}}
	var manager libcgroups.Manager
	var err error
	if tree.V1 == nil {
		manager, err = fs2.NewManager(config, tree.Unified+group)
	} else {
		paths := map[string]string{}
		for controller, root := range tree.V1 {
			paths[controller] = root + group
		}
		manager, err = fs.NewManager(config, paths)
	}
	must(b, err)
	run := func(name string, read func() error) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			var start, end unix.Timespec
			must(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &start))
			for b.Loop() {
				if err := read(); err != nil {
					b.Fatal(err)
				}
			}
			must(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &end))
			b.ReportMetric(float64(end.Nano()-start.Nano())/float64(b.N), "cpu-ns/op")
		})
	}
	full := &libcgroups.StatsOptions{Controllers: usageStatsOptions.Controllers | libcgroups.IO | libcgroups.Pids}
	run("usage/tripod", func() error { _, err := tree.Read(group, false); return err })
	run("usage/library", func() error { _, err := manager.Stats(usageStatsOptions); return err })
	run("full/tripod", func() error { _, err := tree.Read(group, true); return err })
	run("full/library", func() error { _, err := manager.Stats(full); return err })
}
