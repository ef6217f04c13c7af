package nodeagent

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	internalapi "k8s.io/cri-api/pkg/apis"

	"github.com/tripod-cluster/tripod/nodeagent/stats"
)

// PodSource is the agent's view of its pods for the node's API server. All
// methods are safe for concurrent use; returned pods are shared and must not
// be changed.
type PodSource interface {
	// PodByName returns the pod with its latest status as the agent knows it.
	PodByName(namespace, name string) (*v1.Pod, bool)
	// AllPods returns every pod on the node, in no order.
	AllPods() []*v1.Pod
	// SandboxID returns CRI's ID of the pod's newest ready sandbox.
	SandboxID(ctx context.Context, pod *v1.Pod) (string, error)
	// Runtime returns the CRI runtime service, shared with the agent. The
	// caller must not close it.
	Runtime() internalapi.RuntimeService
	// Measure returns what the node and its pods use now.
	Measure(ctx context.Context, want stats.Options) (*stats.Node, error)
	// Probes returns what /metrics/probes shows.
	Probes() prometheus.Collector
}
