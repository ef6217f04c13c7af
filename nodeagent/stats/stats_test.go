package stats

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

const (
	podCgroupPath       = "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-podu1.slice"
	containerCgroupPath = podCgroupPath + "/cri-containerd-c1.scope"
	sandboxCgroupPath   = podCgroupPath + "/cri-containerd-s1.scope"
)

// fixture is a fake cgroup v2 host and runtime with the pod shop/web.
type fixture struct {
	*Meter
	t            *testing.T
	pods         []*v1.Pod
	runtimeErr   error
	runtimeCalls int
}

func (r *fixture) ListPodSandbox(context.Context, *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error) {
	r.runtimeCalls++
	return []*runtimeapi.PodSandbox{{Id: "s1", Labels: map[string]string{ktypes.KubernetesPodUIDLabel: "u1"}}}, r.runtimeErr
}

// ContainerStats knows a container "guest", which has no cgroup on the host.
func (r *fixture) ContainerStats(_ context.Context, id string) (*runtimeapi.ContainerStats, error) {
	r.runtimeCalls++
	if id != "guest" {
		return &runtimeapi.ContainerStats{}, nil
	}
	return &runtimeapi.ContainerStats{Memory: &runtimeapi.MemoryUsage{WorkingSetBytes: &runtimeapi.UInt64Value{Value: 77}}}, nil
}

func (r *fixture) ListContainerStats(context.Context, *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error) {
	r.runtimeCalls++
	return []*runtimeapi.ContainerStats{{Attributes: &runtimeapi.ContainerAttributes{Id: "c1"}, WritableLayer: r.filesystemUsage(1 << 30)}}, nil
}

func (r *fixture) ImageFsInfo(context.Context) (*runtimeapi.ImageFsInfoResponse, error) {
	r.runtimeCalls++
	return &runtimeapi.ImageFsInfoResponse{ImageFilesystems: []*runtimeapi.FilesystemUsage{r.filesystemUsage(12345)}}, nil
}

func (r *fixture) filesystemUsage(bytes uint64) *runtimeapi.FilesystemUsage {
	return &runtimeapi.FilesystemUsage{FsId: &runtimeapi.FilesystemIdentifier{Mountpoint: r.Root}, UsedBytes: &runtimeapi.UInt64Value{Value: bytes}}
}

func (r *fixture) writeFile(name, text string) {
	r.t.Helper()
	p := filepath.Join(r.Root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(p), 0o755), os.WriteFile(p, []byte(text), 0o644)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *fixture) setCPUUsage(cgroup string, used time.Duration) {
	r.writeFile("cg"+cgroup+"/cpu.stat", fmt.Sprintf("usage_usec %d\nnr_periods 40\nnr_throttled 4\n", used.Microseconds()))
}

func (r *fixture) addCgroup(path string, memory int) {
	r.setCPUUsage(path, 2*time.Second)
	r.writeFile("cg"+path+"/memory.current", fmt.Sprint(memory+1000))
	r.writeFile("cg"+path+"/memory.stat", "anon 500\nfile 1000\ninactive_file 1000\n")
}

func (r *fixture) measure(want Options) *Node {
	r.t.Helper()
	n, err := r.Measure(r.t.Context(), want)
	if err != nil {
		r.t.Fatal(err)
	}
	return n
}

func runningStatus(name, id string) v1.ContainerStatus {
	return v1.ContainerStatus{Name: name, ContainerID: "containerd://" + id, Image: "web:1", State: v1.ContainerState{Running: &v1.ContainerStateRunning{StartedAt: metav1.Now()}}}
}

func webPod(uid types.UID, containers ...v1.ContainerStatus) *v1.Pod {
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: uid, CreationTimestamp: metav1.Now()},
		Spec: v1.PodSpec{Volumes: []v1.Volume{
			{Name: "disk", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}},
			{Name: "memory", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory}}},
		}},
		Status: v1.PodStatus{QOSClass: v1.PodQOSBurstable, StartTime: new(metav1.Now()), ContainerStatuses: containers}}
}

func newFixture(t *testing.T) *fixture {
	root := t.TempDir()
	r := &fixture{t: t, pods: []*v1.Pod{webPod("u1", runningStatus("main", "c1")), webPod("ended")}}
	r.Meter = &Meter{Node: "n1", Tree: cgroups.Tree{Driver: cgroups.Systemd, Unified: root + "/cg"}, Runtime: r, Root: root, StateDir: root, LogsDir: root + "/logs", SandboxImage: "pause:1",
		Pods: func() []*v1.Pod { return r.pods }, HostsFile: func(*v1.Pod) string { return root + "/none" },
		Volumes: func(*v1.Pod) []statsapi.VolumeStats {
			used := statsapi.FsStats{UsedBytes: new(uint64(2 << 30)), InodesUsed: new(uint64(1))}
			return []statsapi.VolumeStats{{Name: "disk", FsStats: used}, {Name: "memory", FsStats: used}}
		}}
	for path, memory := range map[string]int{"/": 500_000, "/kubepods.slice": 9000, "/system.slice/noded.service": 30, runtimeCgroup: 40, podCgroupPath: 8000, containerCgroupPath: 6000, sandboxCgroupPath: 100} {
		r.addCgroup(path, memory)
	}
	links := func(name string) string {
		return "Inter-| Receive | Transmit\n face |bytes packets\n    lo: 1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\nveth1: 1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\n  " + name + ": 100 10 1 2 0 0 0 0 200 20 3 4 0 0 0 0\n"
	}
	for name, text := range map[string]string{
		"proc/stat": "cpu 1 2\nbtime 900000000\n", "proc/meminfo": "MemTotal:   1000 kB\nSwapTotal: 8 kB\nSwapFree: 6 kB\n", "proc/loadavg": "0.1 0.1 0.1 2/345 999\n",
		"proc/sys/kernel/pid_max": "4000\n", "proc/sys/kernel/threads-max": "3000\n", "proc/pressure/cpu": "some avg10=3.00 avg60=0 avg300=0 total=5\n",
		"proc/self/cgroup": "0::/system.slice/noded.service\n", "proc/self/net/dev": links("enp1s0"), "proc/50/net/dev": links("eth0"),
		"sys/dev/block/8:0/uevent": "MAJOR=8\nDEVNAME=sda\n",

		"sys/devices/system/cpu/cpu0/topology/physical_package_id": "0\n", "sys/devices/system/cpu/cpu1/topology/physical_package_id": "0\n",

		"logs/shop_web_u1/main/0.log":                   strings.Repeat("x", 100_000),
		"cg" + sandboxCgroupPath + "/cgroup.procs":      "50\n",
		"cg" + containerCgroupPath + "/cgroup.procs":    "51\n52\n",
		"cg" + containerCgroupPath + "/cpu.max":         "50000 100000\n",
		"cg" + containerCgroupPath + "/memory.max":      "10000\n",
		"cg" + containerCgroupPath + "/memory.swap.max": "0\n",
		"cg" + containerCgroupPath + "/memory.events":   "oom_kill 1\n",
		"cg" + containerCgroupPath + "/io.stat":         "8:0 rbytes=4096 wbytes=8192 rios=1 wios=2\n",
		"cg" + containerCgroupPath + "/io.pressure":     "some avg10=1.00 avg60=0 avg300=0 total=3000000\nfull avg10=0 avg60=0 avg300=0 total=1000000\n",
	} {
		r.writeFile(name, text)
	}
	return r
}

// expectSeries checks series, keyed by name and non-empty label values. -1 means that the series must be absent.
func expectSeries(t *testing.T, families []*dto.MetricFamily, want map[string]float64) {
	t.Helper()
	// Gatherers runs the registry checks that metricSet skips.
	families, err := prometheus.Gatherers{prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return families, nil })}.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			key := f.GetName()
			for _, l := range m.Label {
				if l.GetValue() != "" {
					key += " " + l.GetValue()
				}
			}
			got[key] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	for key, v := range want {
		if value, ok := got[key]; ok != (v >= 0) || ok && value != v {
			t.Errorf("%s: got %v (present: %v), want %v", key, value, ok, v)
		}
	}
}

func TestSummary(t *testing.T) {
	s := Summary(newFixture(t).measure(Options{Whole: true}))
	if len(s.Pods) != 1 || len(s.Pods[0].Containers) != 1 {
		t.Fatalf("pods: %+v", s.Pods)
	}
	n, p, c := s.Node, s.Pods[0], s.Pods[0].Containers[0]
	var system []string
	for _, c := range n.SystemContainers {
		system = append(system, fmt.Sprint(c.Name, " ", *c.Memory.WorkingSetBytes))
	}
	if !slices.Equal(system, []string{"kubelet 30", "runtime 40", "pods 9000"}) {
		t.Errorf("system containers: %v", system)
	}
	for what, value := range map[string][2]uint64{
		"the node's start":            {uint64(n.StartTime.Unix()), 900000000},
		"the node's available memory": {*n.Memory.AvailableBytes, 1024000 - 500_000},
		"the node's swap":             {*n.Swap.SwapUsageBytes, 2048},
		"the node's free swap":        {*n.Swap.SwapAvailableBytes, 6144},
		"the node's pressure":         {uint64(n.CPU.PSI.Some.Avg10), 3},
		"the node's links":            {uint64(len(n.Network.Interfaces)), 1},
		"the limit of processes":      {uint64(*n.Rlimit.MaxPID), 3000},
		"the node's processes":        {uint64(*n.Rlimit.NumOfRunningProcesses), 345},
		"images":                      {*n.Runtime.ImageFs.UsedBytes, 12345},
		"the pod's memory":            {*p.Memory.WorkingSetBytes, 8000},
		"the pod's processes":         {*p.ProcessStats.ProcessCount, 3},
		"pod bytes sent":              {*p.Network.TxBytes, 200},
		"GiB of ephemeral storage":    {*p.EphemeralStorage.UsedBytes >> 30, 3},
		"container CPU time":          {*c.CPU.UsageCoreNanoSeconds, 2e9},
		"container available memory":  {*c.Memory.AvailableBytes, 4000},
		"container I/O pressure":      {c.IO.PSI.Full.Total, 1000000},
		"container writable layer":    {*c.Rootfs.UsedBytes, 1 << 30},
		"container log inodes":        {*c.Logs.InodesUsed, 2},
	} {
		if value[0] != value[1] {
			t.Errorf("%s: %d, want %d", what, value[0], value[1])
		}
	}
	if logs := *c.Logs.UsedBytes; logs == 0 || *p.EphemeralStorage.UsedBytes < 3<<30+logs {
		t.Errorf("logs of %d bytes in ephemeral storage of %d", logs, *p.EphemeralStorage.UsedBytes)
	}
	if p.Memory.AvailableBytes != nil || p.CPU.PSI != nil {
		t.Errorf("the pod has no limit and no pressure, and shows %+v, %+v", p.Memory, p.CPU)
	}
}

func TestMeasure_CurrentCPURates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t)
		expect := func(when string, takes time.Duration, want uint64) {
			t.Helper()
			began := time.Now()
			if got := r.measure(Options{Rates: true}).Pods[0].Containers[0].NanoCores; got != want || time.Since(began) != takes {
				t.Errorf("%s: %d nanocores after %s, want %d after %s", when, got, time.Since(began), want, takes)
			}
		}
		time.AfterFunc(time.Second/2, func() { r.setCPUUsage(containerCgroupPath, 2250*time.Millisecond) })
		expect("first", time.Second, 250e6)
		expect("at once again", 0, 250e6)
		time.Sleep(10 * time.Second)
		r.setCPUUsage(containerCgroupPath, 7250*time.Millisecond)
		expect("ten seconds later", 0, 500e6)

		r.pods[0] = webPod("u1", runningStatus("main", "c2"))
		r.addCgroup(podCgroupPath+"/cri-containerd-c2.scope", 1)
		time.Sleep(20 * time.Second)
		expect("a new container", 0, 100e6)
		r.setCPUUsage(podCgroupPath+"/cri-containerd-c2.scope", time.Hour)
		time.Sleep(time.Hour)
		expect("idle after a busy hour", time.Second, 0)
	})
}

func TestResource_DoesNotCallRuntime(t *testing.T) {
	r := newFixture(t)
	older := webPod("u0", runningStatus("main", "c0"))
	older.CreationTimestamp = metav1.NewTime(time.Now().Add(-time.Hour))
	r.pods = append([]*v1.Pod{older}, r.pods...)
	path := strings.Replace(podCgroupPath, "u1", "u0", 1)
	r.addCgroup(path, 1)
	r.addCgroup(path+"/cri-containerd-c0.scope", 1)
	expectSeries(t, Resource(r.measure(Options{})), map[string]float64{
		"resource_scrape_error": 0, "node_cpu_usage_seconds_total": 2, "node_memory_working_set_bytes": 500_000, "node_swap_usage_bytes": 2048,
		"pod_memory_working_set_bytes shop web": 8000, "container_memory_working_set_bytes main shop web": 6000, "container_swap_limit_bytes main shop web": 0,
	})
	if r.runtimeCalls != 0 {
		t.Errorf("the runtime was called %d times", r.runtimeCalls)
	}
	expectSeries(t, Resource(nil), map[string]float64{"resource_scrape_error": 1})
}

func TestMeasure_FallsBackToRuntime(t *testing.T) {
	r := newFixture(t)
	r.pods = []*v1.Pod{webPod("u1", runningStatus("virtual", "guest"), runningStatus("over", "gone"))}
	expectSeries(t, Resource(r.measure(Options{})), map[string]float64{"container_memory_working_set_bytes virtual shop web": 77, "container_memory_working_set_bytes over shop web": -1})
}

func TestCAdvisor(t *testing.T) {
	r := newFixture(t)
	const main, sandbox = containerCgroupPath + " web:1 c1 shop web", sandboxCgroupPath + " pause:1"
	expectSeries(t, CAdvisor(r.measure(Options{Whole: true})), map[string]float64{
		"container_scrape_error": 0, "machine_cpu_cores": 2, "machine_cpu_physical_cores": 1, "machine_memory_bytes": 1024000,
		"container_cpu_usage_seconds_total main total " + main:                       2,
		"container_cpu_cfs_throttled_periods_total main " + main:                     4,
		"container_cpu_cfs_throttled_periods_total " + podCgroupPath + " shop web":   -1,
		"container_spec_cpu_quota main " + main:                                      50000,
		"container_memory_working_set_bytes main " + main:                            6000,
		"container_memory_working_set_bytes " + podCgroupPath + " shop web":          8000,
		"container_memory_working_set_bytes /":                                       500_000,
		"container_oom_events_total main " + main:                                    1,
		"container_processes main " + main:                                           2,
		"container_pressure_io_waiting_seconds_total main " + main:                   3,
		"container_fs_writes_bytes_total main /dev/sda " + main:                      8192,
		"container_network_receive_bytes_total / enp1s0":                             100,
		"container_network_receive_bytes_total " + sandbox + " eth0 s1 shop web":     100,
		"container_network_transmit_packets_total " + sandbox + " eth0 s1 shop web":  20,
		"container_network_transmit_packets_total " + sandbox + " veth1 s1 shop web": -1,
	})
	r.runtimeErr = errors.New("no answer")
	expectSeries(t, CAdvisor(r.measure(Options{Whole: true})), map[string]float64{"container_scrape_error": 1, "container_memory_working_set_bytes main " + main: 6000})
}
