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
	podPath  = "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-podu1.slice"
	mainPath = podPath + "/cri-containerd-c1.scope"
	boxPath  = podPath + "/cri-containerd-s1.scope"
)

// rig is a host of files on cgroup v2, with the pod shop/web, and its runtime.
type rig struct {
	*Meter
	t     *testing.T
	pods  []*v1.Pod
	down  error
	calls int
}

func (r *rig) ListPodSandbox(context.Context, *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error) {
	r.calls++
	return []*runtimeapi.PodSandbox{{Id: "s1", Labels: map[string]string{ktypes.KubernetesPodUIDLabel: "u1"}}}, r.down
}

// ContainerStats knows a container "guest", which has no cgroup on the host.
func (r *rig) ContainerStats(_ context.Context, id string) (*runtimeapi.ContainerStats, error) {
	r.calls++
	if id != "guest" {
		return &runtimeapi.ContainerStats{}, nil
	}
	return &runtimeapi.ContainerStats{Memory: &runtimeapi.MemoryUsage{WorkingSetBytes: &runtimeapi.UInt64Value{Value: 77}}}, nil
}

func (r *rig) ListContainerStats(context.Context, *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error) {
	r.calls++
	return []*runtimeapi.ContainerStats{{Attributes: &runtimeapi.ContainerAttributes{Id: "c1"}, WritableLayer: r.used(1 << 30)}}, nil
}

func (r *rig) ImageFsInfo(context.Context) (*runtimeapi.ImageFsInfoResponse, error) {
	r.calls++
	return &runtimeapi.ImageFsInfoResponse{ImageFilesystems: []*runtimeapi.FilesystemUsage{r.used(12345)}}, nil
}

func (r *rig) used(bytes uint64) *runtimeapi.FilesystemUsage {
	return &runtimeapi.FilesystemUsage{FsId: &runtimeapi.FilesystemIdentifier{Mountpoint: r.Root}, UsedBytes: &runtimeapi.UInt64Value{Value: bytes}}
}

func (r *rig) put(name, text string) {
	r.t.Helper()
	p := filepath.Join(r.Root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(p), 0o755), os.WriteFile(p, []byte(text), 0o644)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) cpu(group string, used time.Duration) {
	r.put("cg"+group+"/cpu.stat", fmt.Sprintf("usage_usec %d\nnr_periods 40\nnr_throttled 4\n", used.Microseconds()))
}

func (r *rig) group(path string, memory int) {
	r.cpu(path, 2*time.Second)
	r.put("cg"+path+"/memory.current", fmt.Sprint(memory+1000))
	r.put("cg"+path+"/memory.stat", "anon 500\nfile 1000\ninactive_file 1000\n")
}

func (r *rig) measure(want Want) *Node {
	r.t.Helper()
	n, err := r.Measure(r.t.Context(), want)
	if err != nil {
		r.t.Fatal(err)
	}
	return n
}

func running(name, id string) v1.ContainerStatus {
	return v1.ContainerStatus{Name: name, ContainerID: "containerd://" + id, Image: "web:1", State: v1.ContainerState{Running: &v1.ContainerStateRunning{StartedAt: metav1.Now()}}}
}

func web(uid types.UID, containers ...v1.ContainerStatus) *v1.Pod {
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: uid, CreationTimestamp: metav1.Now()},
		Spec: v1.PodSpec{Volumes: []v1.Volume{
			{Name: "disk", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}},
			{Name: "memory", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory}}},
		}},
		Status: v1.PodStatus{QOSClass: v1.PodQOSBurstable, StartTime: new(metav1.Now()), ContainerStatuses: containers}}
}

func newRig(t *testing.T) *rig {
	root := t.TempDir()
	r := &rig{t: t, pods: []*v1.Pod{web("u1", running("main", "c1")), web("ended")}}
	r.Meter = &Meter{Node: "n1", Tree: cgroups.Tree{Driver: cgroups.Systemd, Unified: root + "/cg"}, Runtime: r, Root: root, StateDir: root, LogsDir: root + "/logs", SandboxImage: "pause:1",
		Pods: func() []*v1.Pod { return r.pods }, HostsFile: func(*v1.Pod) string { return root + "/none" },
		Volumes: func(*v1.Pod) []statsapi.VolumeStats {
			used := statsapi.FsStats{UsedBytes: new(uint64(2 << 30)), InodesUsed: new(uint64(1))}
			return []statsapi.VolumeStats{{Name: "disk", FsStats: used}, {Name: "memory", FsStats: used}}
		}}
	for path, memory := range map[string]int{"/": 500_000, "/kubepods.slice": 9000, "/system.slice/noded.service": 30, runtimeGroup: 40, podPath: 8000, mainPath: 6000, boxPath: 100} {
		r.group(path, memory)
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

		"logs/shop_web_u1/main/0.log":        strings.Repeat("x", 100_000),
		"cg" + boxPath + "/cgroup.procs":     "50\n",
		"cg" + mainPath + "/cgroup.procs":    "51\n52\n",
		"cg" + mainPath + "/cpu.max":         "50000 100000\n",
		"cg" + mainPath + "/memory.max":      "10000\n",
		"cg" + mainPath + "/memory.swap.max": "0\n",
		"cg" + mainPath + "/memory.events":   "oom_kill 1\n",
		"cg" + mainPath + "/io.stat":         "8:0 rbytes=4096 wbytes=8192 rios=1 wios=2\n",
		"cg" + mainPath + "/io.pressure":     "some avg10=1.00 avg60=0 avg300=0 total=3000000\nfull avg10=0 avg60=0 avg300=0 total=1000000\n",
	} {
		r.put(name, text)
	}
	return r
}

// has checks series, each its name and the values of its labels that are not empty; -1 for one that is not to be there.
func has(t *testing.T, families []*dto.MetricFamily, want map[string]float64) {
	t.Helper()
	// Gatherers makes the checks of a registry, which the page does without.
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
		if is, ok := got[key]; ok != (v >= 0) || ok && is != v {
			t.Errorf("%s is %v (there: %v), want %v", key, is, ok, v)
		}
	}
}

func TestSummary(t *testing.T) {
	s := Summary(newRig(t).measure(Want{Whole: true}))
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
	for what, is := range map[string][2]uint64{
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
		"what the pod sent":           {*p.Network.TxBytes, 200},
		"GiB of ephemeral storage":    {*p.EphemeralStorage.UsedBytes >> 30, 3},
		"the container's time":        {*c.CPU.UsageCoreNanoSeconds, 2e9},
		"what is left of its limit":   {*c.Memory.AvailableBytes, 4000},
		"its wait for disks":          {c.IO.PSI.Full.Total, 1000000},
		"its layer":                   {*c.Rootfs.UsedBytes, 1 << 30},
		"files of its logs":           {*c.Logs.InodesUsed, 2},
	} {
		if is[0] != is[1] {
			t.Errorf("%s: %d, want %d", what, is[0], is[1])
		}
	}
	if logs := *c.Logs.UsedBytes; logs == 0 || *p.EphemeralStorage.UsedBytes < 3<<30+logs {
		t.Errorf("logs of %d bytes in ephemeral storage of %d", logs, *p.EphemeralStorage.UsedBytes)
	}
	if p.Memory.AvailableBytes != nil || p.CPU.PSI != nil {
		t.Errorf("the pod has no limit and no pressure, and shows %+v, %+v", p.Memory, p.CPU)
	}
}

func TestRatesAreOfNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		expect := func(when string, takes time.Duration, want uint64) {
			t.Helper()
			began := time.Now()
			if got := r.measure(Want{Rates: true}).Pods[0].Containers[0].NanoCores; got != want || time.Since(began) != takes {
				t.Errorf("%s: %d nanocores after %s, want %d after %s", when, got, time.Since(began), want, takes)
			}
		}
		time.AfterFunc(time.Second/2, func() { r.cpu(mainPath, 2250*time.Millisecond) })
		expect("first", time.Second, 250e6)
		expect("at once again", 0, 250e6)
		time.Sleep(10 * time.Second)
		r.cpu(mainPath, 7250*time.Millisecond)
		expect("ten seconds later", 0, 500e6)

		r.pods[0] = web("u1", running("main", "c2"))
		r.group(podPath+"/cri-containerd-c2.scope", 1)
		time.Sleep(20 * time.Second)
		expect("a new container", 0, 100e6)
		r.cpu(podPath+"/cri-containerd-c2.scope", time.Hour)
		time.Sleep(time.Hour)
		expect("idle after a busy hour", time.Second, 0)
	})
}

func TestResourceNeedsNoRuntime(t *testing.T) {
	r := newRig(t)
	older := web("u0", running("main", "c0"))
	older.CreationTimestamp = metav1.NewTime(time.Now().Add(-time.Hour))
	r.pods = append([]*v1.Pod{older}, r.pods...)
	path := strings.Replace(podPath, "u1", "u0", 1)
	r.group(path, 1)
	r.group(path+"/cri-containerd-c0.scope", 1)
	has(t, Resource(r.measure(Want{})), map[string]float64{
		"resource_scrape_error": 0, "node_cpu_usage_seconds_total": 2, "node_memory_working_set_bytes": 500_000, "node_swap_usage_bytes": 2048,
		"pod_memory_working_set_bytes shop web": 8000, "container_memory_working_set_bytes main shop web": 6000, "container_swap_limit_bytes main shop web": 0,
	})
	if r.calls != 0 {
		t.Errorf("the runtime was called %d times", r.calls)
	}
	has(t, Resource(nil), map[string]float64{"resource_scrape_error": 1})
}

func TestTheRuntimeMeasuresWhatHasNoCgroup(t *testing.T) {
	r := newRig(t)
	r.pods = []*v1.Pod{web("u1", running("virtual", "guest"), running("over", "gone"))}
	has(t, Resource(r.measure(Want{})), map[string]float64{"container_memory_working_set_bytes virtual shop web": 77, "container_memory_working_set_bytes over shop web": -1})
}

func TestCAdvisor(t *testing.T) {
	r := newRig(t)
	const main, box = mainPath + " web:1 c1 shop web", boxPath + " pause:1"
	has(t, CAdvisor(r.measure(Want{Whole: true})), map[string]float64{
		"container_scrape_error": 0, "machine_cpu_cores": 2, "machine_cpu_physical_cores": 1, "machine_memory_bytes": 1024000,
		"container_cpu_usage_seconds_total main total " + main:                   2,
		"container_cpu_cfs_throttled_periods_total main " + main:                 4,
		"container_cpu_cfs_throttled_periods_total " + podPath + " shop web":     -1,
		"container_spec_cpu_quota main " + main:                                  50000,
		"container_memory_working_set_bytes main " + main:                        6000,
		"container_memory_working_set_bytes " + podPath + " shop web":            8000,
		"container_memory_working_set_bytes /":                                   500_000,
		"container_oom_events_total main " + main:                                1,
		"container_processes main " + main:                                       2,
		"container_pressure_io_waiting_seconds_total main " + main:               3,
		"container_fs_writes_bytes_total main /dev/sda " + main:                  8192,
		"container_network_receive_bytes_total / enp1s0":                         100,
		"container_network_receive_bytes_total " + box + " eth0 s1 shop web":     100,
		"container_network_transmit_packets_total " + box + " eth0 s1 shop web":  20,
		"container_network_transmit_packets_total " + box + " veth1 s1 shop web": -1,
	})
	r.down = errors.New("no answer")
	has(t, CAdvisor(r.measure(Want{Whole: true})), map[string]float64{"container_scrape_error": 1, "container_memory_working_set_bytes main " + main: 6000})
}
