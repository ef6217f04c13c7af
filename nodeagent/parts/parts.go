// Package parts defines the node agent's plugin interface for per-pod resources such as volumes and devices. An
// implementation is called a part.
//
// The agent treats all parts alike. It asks each one to prepare a pod, then for its edits to each container, and
// finally to release the pod. A part must not depend on in-memory state for the release: after a crash it recovers its
// state from the host.
package parts

import (
	"context"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Part provides one kind of resource to containers. Its methods are called concurrently for different pods, and
// sequentially for one pod.
type Part interface {
	// Prepare sets up the pod's resources before its first container starts. It must be idempotent, because it is
	// called again after a failure or a restart.
	Prepare(ctx context.Context, pod *v1.Pod) error
	// Container returns what to add to a container that is being created. lookup resolves the container's environment
	// variables.
	Container(ctx context.Context, pod *v1.Pod, c *v1.Container, lookup func(name string) (string, bool)) (ContainerEdits, error)
	// Release frees the pod's resources after all its processes have exited. It is retried after a failure, and is also
	// called for pods that have no resources of this part.
	Release(ctx context.Context, pod types.UID) error
	// Pods returns the pods that hold resources of this part, according to the state on the host.
	Pods() []types.UID
}

// ContainerEdits is what a part adds to a container's configuration.
type ContainerEdits struct {
	Mounts      []*runtimeapi.Mount
	Devices     []*runtimeapi.Device
	CDI         []string // Container Device Interface (CDI) device names
	Env         []*runtimeapi.KeyValue
	Annotations map[string]string
}
