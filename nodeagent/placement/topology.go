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

// NodesOf leaves out what is no node, such as the -1 of a device that has none.
func NodesOf(ids ...int) Nodes {
	var n Nodes
	for _, id := range ids {
		if id >= 0 && id < 64 {
			n |= 1 << id
		}
	}
	return n
}

// IDs are the nodes in ascending order.
func (n Nodes) IDs() []int {
	var out []int
	for ; n != 0; n &= n - 1 {
		out = append(out, bits.TrailingZeros64(uint64(n)))
	}
	return out
}

// String is the kernel's form of a list: 0-1,3.
func (n Nodes) String() string { return cpuset.New(n.IDs()...).String() }

func (n Nodes) size() int       { return bits.OnesCount64(uint64(n)) }
func (n Nodes) has(id int) bool { return n&NodesOf(id) != 0 }

// Topology is what a host is made of.
type Topology struct {
	CPUs  []CPU  // those that are online, by ID
	Nodes []Node // those that have CPUs or memory, by ID
}

// CPU is one hardware thread. Core, Cache and Socket are the same for CPUs that share one, and for no others.
type CPU struct {
	ID, Core, Socket int
	Cache            int // of the last level
	Node             int
}

// Node is one NUMA node.
type Node struct {
	ID       int
	Memory   Memory      // what lies in huge pages counts as those alone
	Distance map[int]int // to each node
}

// Memory is bytes of memory and of huge pages, by the names of these resources.
type Memory map[v1.ResourceName]int64

// Read reads the topology from sysfs, which is what is mounted at /sys.
func Read(sysfs fs.FS) (Topology, error) {
	r := &reader{fs: sysfs}
	nodes, nodeOf := r.nodes()
	t := Topology{Nodes: nodes}
	for _, id := range r.list("devices/system/cpu/online").List() {
		dir := "devices/system/cpu/cpu" + strconv.Itoa(id)
		c := CPU{ID: id, Node: nodeOf[id], Core: r.first(dir + "/topology/thread_siblings_list"), Socket: r.first(dir + "/topology/core_siblings_list")}
		c.Cache = c.Socket
		for _, level := range r.glob(dir + "/cache/index*/level") {
			if r.text(level) == "3" {
				c.Cache = r.first(path.Dir(level) + "/shared_cpu_list")
			}
		}
		t.CPUs = append(t.CPUs, c)
	}
	if r.err != nil {
		return Topology{}, fmt.Errorf("read this host's CPUs and NUMA nodes from sysfs: %w", r.err)
	}
	return t, nil
}

// reader keeps its first error.
type reader struct {
	fs  fs.FS
	err error
}

func (r *reader) nodes() (nodes []Node, ofCPU map[int]int) {
	const all = "devices/system/node/online"
	if _, err := fs.Stat(r.fs, all); errors.Is(err, fs.ErrNotExist) {
		return []Node{{}}, nil // a kernel without NUMA
	}
	ofCPU = map[int]int{}
	ids := r.list(all).List()
	for _, id := range ids {
		dir := "devices/system/node/node" + strconv.Itoa(id)
		n := Node{ID: id, Memory: r.memory(dir), Distance: map[int]int{}}
		for i, d := range strings.Fields(r.text(dir + "/distance")) {
			if i < len(ids) {
				n.Distance[ids[i]] = int(r.number(dir, d))
			}
		}
		cpus := r.list(dir + "/cpulist").List()
		for _, cpu := range cpus {
			ofCPU[cpu] = id
		}
		if len(cpus) == 0 && len(n.Memory) == 0 {
			continue
		}
		if NodesOf(id) == 0 {
			r.note(dir, errors.New("NUMA nodes beyond 63 are not supported"))
		}
		nodes = append(nodes, n)
	}
	return nodes, ofCPU
}

func (r *reader) memory(dir string) Memory {
	_, rest, _ := strings.Cut(r.text(dir+"/meminfo"), "MemTotal:")
	total, _, _ := strings.Cut(rest, "kB")
	left, out := r.number(dir+"/meminfo", total)<<10, Memory{}
	for _, file := range r.glob(dir + "/hugepages/hugepages-*kB/nr_hugepages") {
		size := r.number(file, strings.TrimSuffix(strings.TrimPrefix(path.Base(path.Dir(file)), "hugepages-"), "kB")) << 10
		if bytes := size * r.number(file, r.text(file)); bytes > 0 {
			out[v1.ResourceName(v1.ResourceHugePagesPrefix+resource.NewQuantity(size, resource.BinarySI).String())] = bytes
			left -= bytes
		}
	}
	if left > 0 {
		out[v1.ResourceMemory] = left
	}
	return out
}

func (r *reader) note(file string, err error) {
	if r.err == nil && err != nil {
		r.err = fmt.Errorf("%s: %w", file, err)
	}
}

func (r *reader) text(file string) string {
	b, err := fs.ReadFile(r.fs, file)
	if r.err == nil {
		r.err = err
	}
	return strings.TrimSpace(string(b))
}

func (r *reader) glob(pattern string) []string {
	files, err := fs.Glob(r.fs, pattern)
	r.note(pattern, err)
	return files
}

func (r *reader) number(file, text string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	r.note(file, err)
	return n
}

func (r *reader) list(file string) cpuset.CPUSet {
	s, err := cpuset.Parse(r.text(file))
	r.note(file, err)
	return s
}

// first names a group of CPUs by the lowest of them: the kernel's own numbers of cores repeat in each socket.
func (r *reader) first(file string) int {
	l := r.list(file).List()
	if len(l) == 0 {
		r.note(file, errors.New("no CPU is listed"))
		return 0
	}
	return l[0]
}
