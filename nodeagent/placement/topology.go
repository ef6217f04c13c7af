package placement

import (
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"path"
	"strconv"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/utils/cpuset"
)

// Nodes is a set of NUMA nodes: bit n is node n.
type Nodes uint64

// NodesOf returns the set of the given NUMA nodes. It ignores invalid IDs, such as the -1 of a device without affinity.
func NodesOf(ids ...int) Nodes {
	var n Nodes
	for _, id := range ids {
		if id >= 0 && id < 64 {
			n |= 1 << id
		}
	}
	return n
}

// IDs returns the node IDs in ascending order.
func (n Nodes) IDs() []int {
	var out []int
	for ; n != 0; n &= n - 1 {
		out = append(out, bits.TrailingZeros64(uint64(n)))
	}
	return out
}

// String returns the set in the kernel's list format, such as 0-1,3.
func (n Nodes) String() string { return cpuset.New(n.IDs()...).String() }

func (n Nodes) size() int       { return bits.OnesCount64(uint64(n)) }
func (n Nodes) has(id int) bool { return n&NodesOf(id) != 0 }

// Topology describes a host's CPUs and NUMA nodes.
type Topology struct {
	CPUs  []CPU  // online CPUs, sorted by ID
	Nodes []Node // NUMA nodes with CPUs or memory, sorted by ID
}

// CPU is one hardware thread. Core, Cache and Socket are IDs that are unique across the host.
type CPU struct {
	ID, Core, Socket int
	Cache            int // the last-level cache
	Node             int
}

// Node is one NUMA node.
type Node struct {
	ID       int
	Memory   Memory      // huge pages are not also counted as regular memory
	Distance map[int]int // to each node
}

// Memory holds bytes of memory and huge pages by resource name.
type Memory map[v1.ResourceName]int64

// Read reads the topology from sysfs, the file system mounted at /sys.
func Read(sysfs fs.FS) (Topology, error) {
	r := &sysfsReader{fs: sysfs}
	nodes, nodeOf := r.readNUMANodes()
	t := Topology{Nodes: nodes}
	for _, id := range r.readCPUSet("devices/system/cpu/online").List() {
		dir := "devices/system/cpu/cpu" + strconv.Itoa(id)
		c := CPU{ID: id, Node: nodeOf[id], Core: r.lowestCPU(dir + "/topology/thread_siblings_list"), Socket: r.lowestCPU(dir + "/topology/core_siblings_list")}
		c.Cache = c.Socket
		for _, level := range r.glob(dir + "/cache/index*/level") {
			if r.readText(level) == "3" {
				c.Cache = r.lowestCPU(path.Dir(level) + "/shared_cpu_list")
			}
		}
		t.CPUs = append(t.CPUs, c)
	}
	if r.err != nil {
		return Topology{}, fmt.Errorf("read this host's CPUs and NUMA nodes from sysfs: %w", r.err)
	}
	return t, nil
}

// sysfsReader reads sysfs files and records the first error.
type sysfsReader struct {
	fs  fs.FS
	err error
}

func (r *sysfsReader) readNUMANodes() (nodes []Node, ofCPU map[int]int) {
	const all = "devices/system/node/online"
	if _, err := fs.Stat(r.fs, all); errors.Is(err, fs.ErrNotExist) {
		return []Node{{}}, nil // a kernel without NUMA
	}
	ofCPU = map[int]int{}
	ids := r.readCPUSet(all).List()
	for _, id := range ids {
		dir := "devices/system/node/node" + strconv.Itoa(id)
		n := Node{ID: id, Memory: r.readMemory(dir), Distance: map[int]int{}}
		for i, d := range strings.Fields(r.readText(dir + "/distance")) {
			if i < len(ids) {
				n.Distance[ids[i]] = int(r.parseInt(dir, d))
			}
		}
		cpus := r.readCPUSet(dir + "/cpulist").List()
		for _, cpu := range cpus {
			ofCPU[cpu] = id
		}
		if len(cpus) == 0 && len(n.Memory) == 0 {
			continue
		}
		if NodesOf(id) == 0 {
			r.recordErr(dir, errors.New("NUMA nodes beyond 63 are not supported"))
		}
		nodes = append(nodes, n)
	}
	return nodes, ofCPU
}

func (r *sysfsReader) readMemory(dir string) Memory {
	_, rest, _ := strings.Cut(r.readText(dir+"/meminfo"), "MemTotal:")
	total, _, _ := strings.Cut(rest, "kB")
	left, out := r.parseInt(dir+"/meminfo", total)<<10, Memory{}
	for _, file := range r.glob(dir + "/hugepages/hugepages-*kB/nr_hugepages") {
		size := r.parseInt(file, strings.TrimSuffix(strings.TrimPrefix(path.Base(path.Dir(file)), "hugepages-"), "kB")) << 10
		if bytes := size * r.parseInt(file, r.readText(file)); bytes > 0 {
			out[v1.ResourceName(v1.ResourceHugePagesPrefix+resource.NewQuantity(size, resource.BinarySI).String())] = bytes
			left -= bytes
		}
	}
	if left > 0 {
		out[v1.ResourceMemory] = left
	}
	return out
}

func (r *sysfsReader) recordErr(file string, err error) {
	if r.err == nil && err != nil {
		r.err = fmt.Errorf("%s: %w", file, err)
	}
}

func (r *sysfsReader) readText(file string) string {
	b, err := fs.ReadFile(r.fs, file)
	if r.err == nil {
		r.err = err
	}
	return strings.TrimSpace(string(b))
}

func (r *sysfsReader) glob(pattern string) []string {
	files, err := fs.Glob(r.fs, pattern)
	r.recordErr(pattern, err)
	return files
}

func (r *sysfsReader) parseInt(file, text string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	r.recordErr(file, err)
	return n
}

func (r *sysfsReader) readCPUSet(file string) cpuset.CPUSet {
	s, err := cpuset.Parse(r.readText(file))
	r.recordErr(file, err)
	return s
}

// lowestCPU returns the lowest CPU in a list file, for use as a group ID. The kernel's own core IDs repeat in each
// socket.
func (r *sysfsReader) lowestCPU(file string) int {
	l := r.readCPUSet(file).List()
	if len(l) == 0 {
		r.recordErr(file, errors.New("no CPU is listed"))
		return 0
	}
	return l[0]
}
