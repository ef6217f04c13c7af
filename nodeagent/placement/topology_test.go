package placement

import (
	"fmt"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
)

// fakeSysfs has two sockets with one two-thread core each. CPU 3 is offline, and one NUMA node is empty.
func fakeSysfs() fstest.MapFS {
	files := fstest.MapFS{}
	put := func(text, name string, args ...any) {
		files["devices/system/"+fmt.Sprintf(name, args...)] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	put("0-2", "cpu/online")
	for cpu, siblings := range []string{"0,2", "1", "0,2"} {
		put(siblings, "cpu/cpu%d/topology/thread_siblings_list", cpu)
		put(siblings, "cpu/cpu%d/topology/core_siblings_list", cpu)
	}
	put("3", "cpu/cpu2/cache/index3/level")
	put("2", "cpu/cpu2/cache/index3/shared_cpu_list")
	put("0,2-3", "node/online")
	for id, n := range map[int][3]string{0: {"0,2", "8192", "10 21 30"}, 2: {"1", "4096", "21 10 30"}, 3: {"", "0", "30 30 10"}} {
		put(n[0], "node/node%d/cpulist", id)
		put(fmt.Sprintf("Node %d MemTotal:     %s kB\nNode %[1]d MemFree: 1 kB", id, n[1]), "node/node%d/meminfo", id)
		put(n[2], "node/node%d/distance", id)
		put("0", "node/node%d/hugepages/hugepages-2048kB/nr_hugepages", id)
	}
	put("3", "node/node0/hugepages/hugepages-2048kB/nr_hugepages")
	return files
}

func TestRead_FakeSysfs(t *testing.T) {
	got, err := Read(fakeSysfs())
	want := Topology{
		CPUs: []CPU{{ID: 0}, {ID: 1, Core: 1, Socket: 1, Cache: 1, Node: 2}, {ID: 2, Cache: 2}},
		Nodes: []Node{
			{ID: 0, Memory: Memory{"memory": 2 << 20, "hugepages-2Mi": 6 << 20}, Distance: map[int]int{0: 10, 2: 21, 3: 30}},
			{ID: 2, Memory: Memory{"memory": 4 << 20}, Distance: map[int]int{0: 21, 2: 10, 3: 30}},
		},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}

	broken := fakeSysfs()
	delete(broken, "devices/system/cpu/cpu1/topology/thread_siblings_list")
	if _, err := Read(broken); err == nil || !strings.Contains(err.Error(), "cpu1/topology") {
		t.Errorf("without a file: %v", err)
	}
}

func TestRead_HostSysfs(t *testing.T) {
	if got, err := Read(os.DirFS("/sys")); err != nil || len(got.CPUs) < runtime.NumCPU() || len(got.Nodes) == 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}
