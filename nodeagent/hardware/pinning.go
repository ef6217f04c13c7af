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

// pinScope records which resources a pod's containers may be pinned to.
type pinScope string

const (
	pinCPUs          pinScope = "cpus"
	pinCPUsAndMemory pinScope = "cpus and memory"
)

// Pinning returns a container's cpuset: its exclusive resources, or else the shared pool. It is empty if no current or
// earlier policy pinned the pod. Memory nodes are set only for a pod that has or had pinned memory, because NUMA nodes,
// such as those of GPUs, can come online while containers run.
func (p *Part) Pinning(pod *v1.Pod, container string) parts.Pinning {
	p.mu.Lock()
	defer p.mu.Unlock()
	g := p.records[pod.UID].forContainer(container)
	switch prev := p.pinScopeByPod[pod.UID]; {
	case g.Nodes != 0 && prev != pinCPUsAndMemory:
		p.markPinned(pod.UID, pinCPUsAndMemory)
	case prev == "" && p.cfg.Host.Pins():
		p.markPinned(pod.UID, pinCPUs)
	case prev == "":
		return parts.Pinning{}
	}
	pin := parts.Pinning{CPUs: p.sharedCPUs}
	if len(g.CPUs) > 0 {
		pin.CPUs, pin.Exclusive = cpuset.New(g.CPUs...).String(), true
	}
	if p.pinScopeByPod[pod.UID] == pinCPUsAndMemory {
		pin.Memory = cmp.Or(g.Nodes, p.cfg.Host.MemoryNodes()).String()
	}
	return pin
}

// markPinned writes the pod's pinScopeFile. It does not fsync, because no container survives a power failure. The caller
// holds mu.
func (p *Part) markPinned(uid types.UID, m pinScope) {
	p.pinScopeByPod[uid] = m
	path := p.podFilePath(uid, pinScopeFile)
	err := os.MkdirAll(filepath.Dir(path), 0o750)
	if err == nil {
		err = os.WriteFile(path, []byte(m), 0o600)
	}
	if err != nil {
		p.cfg.Log.Warn("cannot record that a pod is pinned; its containers would stay pinned if the policies were disabled", "uid", uid, "err", err)
	}
}

// Exclusive reports whether a container of the pod has exclusive CPUs, or will get them before it starts.
func (p *Part) Exclusive(pod *v1.Pod) bool {
	if !p.cfg.Host.StaticCPUs {
		return false
	}
	return p.recordForPod(pod.UID).hasCPUs() || !anyContainerCreated(pod) && slices.ContainsFunc(p.containerRequests(pod), func(w placement.ContainerRequest) bool { return w.CPUs > 0 })
}
