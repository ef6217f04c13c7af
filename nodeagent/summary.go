package nodeagent

import (
	"path/filepath"

	v1 "k8s.io/api/core/v1"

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
