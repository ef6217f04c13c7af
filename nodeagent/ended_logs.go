package nodeagent

import (
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// DefaultPodLogsDir is the default of Config.PodLogsDir.
const DefaultPodLogsDir = "/var/log/pods"

// EndedLogs keeps the logs of containers that the agent removes. The agent deletes the files that it leaves.
type EndedLogs interface {
	node.EndedLogs
	// Observe receives a pod's containers whenever its worker has read them. It must not block.
	Observe(cri.Ref, []pods.Container)
	// KeepContainer is called before the runtime forgets a container, and again if that fails.
	KeepContainer(types.UID, pods.Container)
	// KeepPod is called before a pod's log directory is deleted.
	KeepPod(types.UID)
	// Pods returns the pods that have not had KeepPod, so that the agent finds those that went away while it was down.
	Pods() []cri.Ref
}

// noEndedLogs keeps nothing.
type noEndedLogs struct{}

func (noEndedLogs) Observe(cri.Ref, []pods.Container)       {}
func (noEndedLogs) KeepContainer(types.UID, pods.Container) {}
func (noEndedLogs) KeepPod(types.UID)                       {}
func (noEndedLogs) Pods() []cri.Ref                         { return nil }
func (noEndedLogs) BytesOn(string) uint64                   { return 0 }
func (noEndedLogs) Release(string) uint64                   { return 0 }
