// Package stats collects the resource usage of a node, its pods and their containers for kubelet's endpoints
// /stats/summary, /metrics/resource and /metrics/cadvisor.
//
// Statistics are collected only on request. A Meter builds a Node from cgroup and /proc files, and each output format
// is a pure function of that Node. The runtime is queried only for what it alone knows, such as sandboxes and snapshot
// sizes, so CPU and memory usage is available while it is down.
package stats

import (
	"time"

	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// Options selects what to measure in addition to the CPU and memory counters.
type Options struct {
	Rates bool // current CPU usage rates; adds a second if there is no sample from the last minute
	Whole bool // all other statistics
}

// Node is one measurement of the node. Fields that were not requested or are unavailable are zero.
type Node struct {
	Name string
	Group
	Machine  Machine
	Whole    bool
	Services []Container // noded and the runtime, named like kubelet's system containers
	Classes  []Group     // the cgroup of all pods, then the QoS cgroups; empty before the first pod
	Pods     []Pod       // the newest first
	Links    []Link
	State    *FileSystem // the file system of the state directory
	Images   *FileSystem // Used counts only images
	Lack     error       // why the measurement is incomplete, or nil
}

// Group holds the statistics of a cgroup.
type Group struct {
	Path    string
	Started time.Time
	cgroups.Figures
	NanoCores uint64
}

// Pod holds the statistics of a pod that has a cgroup.
type Pod struct {
	Ref statsapi.PodReference
	Group
	Sandbox    *Container
	Containers []Container // running containers only
	Links      []Link
	Volumes    []statsapi.VolumeStats
	Ephemeral  *FileSystem
}

// Container holds the statistics of a running container.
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

// Traffic holds an interface's counters for one direction.
type Traffic struct{ Bytes, Packets, Errors, Dropped uint64 }

// FileSystem holds the size of a file system and the usage of one consumer, such as a container.
type FileSystem struct {
	Device              string
	At                  time.Time
	Capacity, Available uint64
	Inodes, InodesFree  uint64
	Used, InodesUsed    uint64
}

// Machine describes the host's hardware and limits.
type Machine struct {
	Memory, Swap, SwapFree uint64 // bytes

	// The remaining fields are set only with Options.Whole.
	BootID, ID, UUID           string
	Processors, Cores, Sockets int
	Tasks, TaskLimit           int64
	Disks                      map[string]string // /dev paths of the disks that cgroups have used, by MAJOR:MINOR
}

// withUsage returns a copy of f with the given usage, or nil if f is nil.
func (f *FileSystem) withUsage(bytes, inodes uint64) *FileSystem {
	if f == nil {
		return nil
	}
	out := *f
	out.Used, out.InodesUsed = bytes, inodes
	return &out
}

// allCgroups yields all cgroups of the measurement.
func (n *Node) allCgroups(yield func(*Group) bool) {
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
