package hardware

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/cpuset"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// mark says to what a pod's containers may be pinned.
type mark string

const (
	toCPUs   mark = "cpus"
	toMemory mark = "cpus and memory"
)

// Pinning is what a container was granted, and else what is there for all. It is empty where no policy pins, or ever
// pinned this pod. Memory is named only for a pod that has or had some of its own: NUMA nodes come online while containers
// run, those of GPUs for one.
func (p *Part) Pinning(pod *v1.Pod, container string) parts.Pinning {
	p.mu.Lock()
	defer p.mu.Unlock()
	g := p.records[pod.UID].of(container)
	switch was := p.marked[pod.UID]; {
	case g.Nodes != 0 && was != toMemory:
		p.mark(pod.UID, toMemory)
	case was == "" && p.cfg.Host.Pins():
		p.mark(pod.UID, toCPUs)
	case was == "":
		return parts.Pinning{}
	}
	pin := parts.Pinning{CPUs: p.shared}
	if len(g.CPUs) > 0 {
		pin.CPUs, pin.Exclusive = cpuset.New(g.CPUs...).String(), true
	}
	if p.marked[pod.UID] == toMemory {
		pin.Memory = cmp.Or(g.Nodes, p.cfg.Host.MemoryNodes()).String()
	}
	return pin
}

// mark does not wait for the disk: no container outlives a power cut. mu is held.
func (p *Part) mark(uid types.UID, m mark) {
	p.marked[uid] = m
	path := p.file(uid, pinnedFile)
	err := os.MkdirAll(filepath.Dir(path), 0o750)
	if err == nil {
		err = os.WriteFile(path, []byte(m), 0o600)
	}
	if err != nil {
		p.cfg.Log.Warn("a pod's containers would stay pinned if the policies were switched off", "uid", uid, "err", err)
	}
}

// Exclusive says whether a container of the pod has CPUs of its own, or will before it starts.
func (p *Part) Exclusive(pod *v1.Pod) bool {
	if !p.cfg.Host.StaticCPUs {
		return false
	}
	return p.record(pod.UID).hasCPUs() || !hasRun(pod) && slices.ContainsFunc(p.wants(pod), func(w placement.Want) bool { return w.CPUs > 0 })
}
