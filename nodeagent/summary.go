package nodeagent

import (
	"path/filepath"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/stats"
)

// newMeter makes what measures this node when somebody asks.
func (a *Agent) newMeter(tree cgroups.Tree) *stats.Meter {
	return &stats.Meter{
		Node: a.cfg.NodeName, Tree: tree, Runtime: a.runtime, StateDir: a.cfg.RootDir, LogsDir: a.cfg.PodLogsDir, SandboxImage: a.cfg.SandboxImage,
		Pods: a.pods.all, Volumes: a.volumeStats,
		HostsFile: func(p *v1.Pod) string { return filepath.Join(a.volumes.PodDir(p.UID), "etc-hosts") },
	}
}
