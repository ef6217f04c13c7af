package nodeagent

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/stats"
)

// Pods returns the agent's view of its pods, usable as soon as New returned.
func (a *Agent) Pods() PodSource { return a.view }

// podView implements PodSource.
type podView struct {
	runtime *cri.Client
	pods    *podCache
	workers *podWorkers
	meter   *stats.Meter
	probes  prometheus.Collector
}

func (s *podView) Runtime() internalapi.RuntimeService { return s.runtime }

// PodByName prefers the pod that has the name now to a deleted one that is still stopping.
func (s *podView) PodByName(namespace, name string) (*v1.Pod, bool) {
	var found *v1.Pod
	for _, p := range s.AllPods() {
		if p.Namespace != namespace || p.Name != name {
			continue
		}
		if w := s.workers.get(p.UID); w != nil && !w.isGone() {
			return p, true
		}
		found = p
	}
	return found, found != nil
}

func (s *podView) SandboxID(ctx context.Context, pod *v1.Pod) (string, error) {
	list, err := s.runtime.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{
		State:         &runtimeapi.PodSandboxStateValue{State: runtimeapi.PodSandboxState_SANDBOX_READY},
		LabelSelector: map[string]string{ktypes.KubernetesPodUIDLabel: string(pod.UID)}})
	if err != nil {
		return "", fmt.Errorf("list sandboxes of pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	if len(list) == 0 {
		return "", fmt.Errorf("pod %s/%s has no running sandbox", pod.Namespace, pod.Name)
	}
	cri.NewestFirst(list)
	return list[0].Id, nil
}

// AllPods lists the pods of the agent's cache.
func (s *podView) AllPods() []*v1.Pod { return s.pods.all() }

func (s *podView) Measure(ctx context.Context, want stats.Options) (*stats.Node, error) {
	return s.meter.Measure(ctx, want)
}

func (s *podView) Probes() prometheus.Collector { return s.probes }
