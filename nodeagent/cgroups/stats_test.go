package cgroups

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const samplePSI = "some avg10=1.50 avg60=0.25 avg300=0.00 total=2000000\nfull avg10=0.50 avg60=0.00 avg300=0.00 total=1000\n"

// writeStatsFixture writes equivalent v1 and v2 statistics for the cgroup /g and returns their root directory.
func writeStatsFixture(t testing.TB) string {
	root := t.TempDir()
	for name, text := range map[string]string{
		"two/g/cpu.stat":            "usage_usec 3000000\nuser_usec 2000000\nsystem_usec 1000000\nnr_periods 40\nnr_throttled 4\nthrottled_usec 500\n",
		"two/g/cpu.weight":          "10000\n",
		"two/g/cpu.max":             "50000 100000\n",
		"two/g/memory.current":      "9000\n",
		"two/g/memory.stat":         "anon 5000\nfile 3000\nfile_mapped 700\ninactive_file 2000\npgfault 11\npgmajfault 2\n",
		"two/g/memory.max":          "20000\n",
		"two/g/memory.peak":         "9500\n",
		"two/g/memory.min":          "0\n",
		"two/g/memory.events":       "low 0\nhigh 0\nmax 6\noom 2\noom_kill 1\n",
		"two/g/memory.swap.current": "100\n",
		"two/g/memory.swap.max":     "4000\n",
		"two/g/pids.current":        "7\n",
		"two/g/pids.max":            "max\n",
		"two/g/cgroup.procs":        "41\n42\n",
		"two/g/io.stat":             "7:0 \n8:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n",
		"two/g/cpu.pressure":        samplePSI,
		"two/g/memory.pressure":     samplePSI,
		"two/g/io.pressure":         samplePSI,

		"cpuacct/g/cpuacct.usage":                           "3000000000\n",
		"cpuacct/g/cpuacct.stat":                            "user 200\nsystem 100\n",
		"cpu/g/cpu.stat":                                    "nr_periods 40\nnr_throttled 4\nthrottled_time 500000\n",
		"cpu/g/cpu.shares":                                  "262144\n",
		"cpu/g/cpu.cfs_quota_us":                            "50000\n",
		"cpu/g/cpu.cfs_period_us":                           "100000\n",
		"memory/g/memory.usage_in_bytes":                    "9000\n",
		"memory/g/memory.stat":                              "rss 1\ntotal_rss 5000\ntotal_cache 3000\ntotal_mapped_file 700\ntotal_inactive_file 2000\ntotal_pgfault 11\ntotal_pgmajfault 2\ntotal_swap 100\n",
		"memory/g/memory.limit_in_bytes":                    "20000\n",
		"memory/g/memory.memsw.limit_in_bytes":              "24000\n",
		"memory/g/memory.soft_limit_in_bytes":               "9223372036854771712\n",
		"memory/g/memory.max_usage_in_bytes":                "9500\n",
		"memory/g/memory.failcnt":                           "6\n",
		"memory/g/memory.oom_control":                       "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n",
		"memory/g/cgroup.procs":                             "41\n42\n",
		"pids/g/pids.current":                               "7\n",
		"pids/g/pids.max":                                   "max\n",
		"blkio/g/blkio.throttle.io_serviced_recursive":      "8:0 Read 1\n8:0 Write 2\n8:0 Total 3\nTotal 3\n",
		"blkio/g/blkio.throttle.io_service_bytes_recursive": "8:0 Read 4096\n8:0 Write 8192\nTotal 12288\n",

		"two/memory.stat": "anon 5000\nfile 3000\ninactive_file 2000\n",
	} {
		put(t, filepath.Join(root, name), text)
	}
	return root
}

func TestRead_SameStatsOnV1AndV2(t *testing.T) {
	root := writeStatsFixture(t)
	treeV2, treeV1 := Tree{Unified: root + "/two"}, Tree{Unified: root + "/two", V1: map[string]string{}}
	for _, c := range []string{"cpu", "cpuacct", "memory", "pids", "blkio"} {
		treeV1.V1[c] = filepath.Join(root, c)
	}
	pressure := &Pressure{Some: Stall{2 * time.Second, 1.5, 0.25, 0}, Full: Stall{time.Millisecond, 0.5, 0, 0}}
	want := Figures{CPU: 3 * time.Second, User: 2 * time.Second, System: time.Second, Throttled: 500 * time.Microsecond, Periods: 40, ThrottledPeriods: 4,
		Shares: 262144, Quota: 50000, Period: 100000, Memory: 9000, WorkingSet: 7000, RSS: 5000, Cache: 3000, Mapped: 700, Faults: 11, MajorFaults: 2,
		MemoryLimit: 20000, Peak: 9500, LimitHits: 6, OOMKills: 1, Swap: 100, SwapLimit: new(uint64(4000)), Threads: 7, Processes: []int{41, 42},
		Disks: []DiskFigures{{"8:0", 1, 2, 4096, 8192}}, CPUPressure: pressure, MemoryPressure: pressure, IOPressure: pressure}
	for name, tree := range map[string]Tree{"v1": treeV1, "v2": treeV2} {
		got, err := tree.Read("/g", true)
		if got.At = (time.Time{}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v\n got %+v\nwant %+v", name, err, got, want)
		}
		if _, err := tree.Read("/gone", false); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: missing cgroup: got %v, want os.ErrNotExist", name, err)
		}
	}
	if got, err := treeV2.Read("/", false); err != nil || got.Memory != 8000 || got.WorkingSet != 6000 || got.SwapLimit != nil {
		t.Errorf("v2 root: got %+v, %v; want memory 8000, working set 6000 and no swap limit", got, err)
	}
	treeV1.Unified = ""
	if got, err := treeV1.Read("/g", true); err != nil || got.CPUPressure != nil {
		t.Errorf("v1 without a unified hierarchy: got pressure %v, %v; want nil", got.CPUPressure, err)
	}
}

func TestRead_RealCgroups(t *testing.T) {
	prerequisite.Root(t) // A user's or a container's cgroup may have no memory accounting.
	m, err := New(Cgroupfs)
	if err != nil {
		t.Fatal(err)
	}
	tree := m.Tree()
	own, err := tree.Read(tree.Process("/proc/self"), true)
	if err != nil || own.WorkingSet == 0 || own.RSS == 0 || len(own.Processes) == 0 {
		t.Errorf("own cgroup: got %+v, %v; want memory usage and processes", own, err)
	}
	if all, err := tree.Read("/", false); err != nil || all.CPU == 0 || all.WorkingSet == 0 {
		t.Errorf("root cgroup: got %+v, %v; want CPU and memory usage", all, err)
	}
}

func TestTree_ContainerPath(t *testing.T) {
	for driver, want := range map[Driver]string{
		Cgroupfs: "/kubepods/burstable/poda-b/c1",
		Systemd:  "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-poda_b.slice/cri-containerd-c1.scope",
	} {
		tree := Tree{Driver: driver}
		if got := tree.Container(tree.Pod("a-b", v1.PodQOSBurstable), "c1"); got != want {
			t.Errorf("%s: got %s, want %s", driver, got, want)
		}
	}
}

func TestRead_FindsTheSubgroupOfCrun(t *testing.T) {
	root := writeStatsFixture(t)
	for hierarchy, tree := range map[string]Tree{
		"two":    {Unified: filepath.Join(root, "two")},
		"memory": {V1: map[string]string{"memory": filepath.Join(root, "memory")}},
	} {
		scope := filepath.Join(root, hierarchy, "c.scope")
		must(t, os.Mkdir(scope, 0o700))
		must(t, os.Rename(filepath.Join(root, hierarchy, "g"), filepath.Join(scope, "container")))
		if got, err := tree.Read("/c.scope", true); err != nil || got.MemoryLimit != 20000 || !reflect.DeepEqual(got.Processes, []int{41, 42}) {
			t.Errorf("%s, empty scope: got %+v and %v, want the limit and the processes of the child", hierarchy, got, err)
		}
		// Under runc, a container can have a child of that name too.
		put(t, filepath.Join(scope, "cgroup.procs"), "7\n")
		put(t, filepath.Join(scope, "memory.stat"), "")
		if got, err := tree.Read("/c.scope", true); err != nil || !reflect.DeepEqual(got.Processes, []int{7}) {
			t.Errorf("%s, scope with a process: got %+v and %v, want the scope's process", hierarchy, got, err)
		}
	}
}
