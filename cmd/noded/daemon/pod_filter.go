package daemon

import (
	"context"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/network"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// podFilterGate delays a pod's containers until the pod network checks the pod's source addresses.
type podFilterGate struct{ network *network.Network }

var _ parts.StartGate = podFilterGate{}

// Admit implements parts.StartGate.
func (g podFilterGate) Admit(ctx context.Context, pod *v1.Pod, _ []string) error {
	if pod.Spec.HostNetwork {
		return nil
	}
	return g.network.FilterPod(ctx, pod.UID)
}

// Prepare implements parts.Part. A pod has no addresses before its sandbox exists.
func (podFilterGate) Prepare(context.Context, *v1.Pod) error { return nil }

// Container implements parts.Part. The filter adds nothing to a container.
func (podFilterGate) Container(context.Context, *v1.Pod, *v1.Container, func(string) (string, bool)) (parts.ContainerEdits, error) {
	return parts.ContainerEdits{}, nil
}

// Release implements parts.Part. The pod network removes a pod's rules after its interface is gone.
func (podFilterGate) Release(context.Context, types.UID) error { return nil }

// Pods implements parts.Part.
func (podFilterGate) Pods() []types.UID { return nil }
