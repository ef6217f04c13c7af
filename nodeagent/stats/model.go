// Package stats measures what a node, its pods and their containers use, and tells it in the forms that clients of a
// kubelet read: /stats/summary, /metrics/resource, /metrics/cadvisor.
//
// Nothing is measured while nobody asks. A Meter makes a Node, of the files of cgroups and /proc; the forms are pure
// functions of that. The runtime is asked for what it alone knows, sandboxes and what lies in its snapshots, so processors
// and memory are told while it does not answer.
package stats

import (
	"time"

	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// Want is what to measure beside the counters of processors and memory.
type Want struct {
	Rates bool // how busy processors are now; takes a second when nobody has asked for a minute
	Whole bool // everything else
}

// Node is one measurement. What was not wanted, or could not be had, is zero.
type Node struct {
	Name string
	Group
	Machine  Machine
	Whole    bool
	Services []Container // noded and the runtime, by the names of kubelet's system containers
	Classes  []Group     // of all pods, and then of their classes; none before the first pod
	Pods     []Pod       // the newest first
	Links    []Link
	State    *FileSystem // of noded's directory
	Images   *FileSystem // used is what images take
	Lack     error       // why a part is missing
}

// Group is a cgroup.
type Group struct {
	Path    string
	Started time.Time
	cgroups.Figures
	NanoCores uint64
}

// Pod is one that has a cgroup.
type Pod struct {
	Ref statsapi.PodReference
	Group
	Sandbox    *Container
	Containers []Container // that run
	Links      []Link
	Volumes    []statsapi.VolumeStats
	Ephemeral  *FileSystem
}

// Container is one that runs.
type Container struct {
	Name, ID, Image string
	Group
	Layer, Logs *FileSystem
}

// Link is a network interface.
type Link struct {
	Name           string
	Received, Sent Traffic
}

// Traffic is what passed a link in one direction.
type Traffic struct{ Bytes, Packets, Errors, Dropped uint64 }

// FileSystem is the size of one, with what somebody has on it.
type FileSystem struct {
	Device              string
	At                  time.Time
	Capacity, Available uint64
	Inodes, InodesFree  uint64
	Used, InodesUsed    uint64
}

// Machine is the host.
type Machine struct {
	Memory, Swap, SwapFree uint64 // bytes

	// Of a whole measurement alone.
	BootID, ID, UUID           string
	Processors, Cores, Sockets int
	Tasks, TaskLimit           int64
	Disks                      map[string]string // MAJOR:MINOR of those that cgroups have used, to their files in /dev
}

// with is the file system with another's use of it.
func (f *FileSystem) with(bytes, inodes uint64) *FileSystem {
	if f == nil {
		return nil
	}
	out := *f
	out.Used, out.InodesUsed = bytes, inodes
	return &out
}

// groups are all cgroups of the measurement.
func (n *Node) groups(yield func(*Group) bool) {
	all := []*Group{&n.Group}
	for i := range n.Services {
		all = append(all, &n.Services[i].Group)
	}
	for i := range n.Classes {
		all = append(all, &n.Classes[i])
	}
	for i := range n.Pods {
		p := &n.Pods[i]
		all = append(all, &p.Group)
		for j := range p.Containers {
			all = append(all, &p.Containers[j].Group)
		}
		if p.Sandbox != nil {
			all = append(all, &p.Sandbox.Group)
		}
	}
	for _, g := range all {
		if !yield(g) {
			return
		}
	}
}
