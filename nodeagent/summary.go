package nodeagent

import (
	"path/filepath"

	v1 "k8s.io/api/core/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/stats"
)

// newMeter makes what measures this node when somebody asks.
func (a *Agent) newMeter(b *hostDependencies) *stats.Meter {
	return &stats.Meter{
		Node: a.cfg.NodeName, Tree: b.cgroupTree, Runtime: a.runtime, StateDir: a.cfg.RootDir, LogsDir: a.cfg.PodLogsDir, SandboxImage: a.cfg.SandboxImage,
		Pods: a.workers.pods.all, Volumes: b.volumeStats.Stats,
		HostsFile: func(p *v1.Pod) string { return filepath.Join(b.volumes.PodDir(p.UID), "etc-hosts") },
	}
}

// HostUsage reads the CPU time and the memory of the whole host.
func (a *Agent) HostUsage() (cgroups.Figures, error) { return a.view.meter.Tree.Read("/", false) }

// ClaimUsage returns the last measurement of each PVC that an active pod uses. A PVC appears once for each such pod.
func (a *Agent) ClaimUsage() (claims []statsapi.VolumeStats) {
	for _, pod := range a.workers.Active() {
		for _, volume := range a.view.meter.Volumes(pod) {
			if volume.PVCRef != nil {
				claims = append(claims, volume)
			}
		}
	}
	return claims
}
