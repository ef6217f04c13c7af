// Package podresources serves kubelet's pod resources API (v1). Programs on the host, such as GPU metrics exporters and
// network plugins, use it to find each container's devices, CPUs and memory.
package podresources

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/grpc"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	podresourcesv1 "k8s.io/kubelet/pkg/apis/podresources/v1"

	"github.com/tripod-cluster/tripod/nodeagent/placement"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Config holds the socket path and the data sources of the server.
type Config struct {
	Socket string
	// Pods returns the pods that have not terminated.
	Pods    func() []*v1.Pod
	Granted func(pod types.UID, container string) placement.Grant
	// Allocatable returns all resources that can be allocated, including those in use.
	Allocatable func() []placement.Grant
	// DynamicResources, if set, returns a container's devices from ResourceClaims.
	DynamicResources func(pod *v1.Pod, container string) []*podresourcesv1.DynamicResource
}

// Serve serves the API until ctx is done or the server fails.
func Serve(ctx context.Context, cfg Config) error {
	if err := os.MkdirAll(filepath.Dir(cfg.Socket), 0o750); err != nil {
		return err
	}
	if err := os.Remove(cfg.Socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	l, err := net.Listen("unix", cfg.Socket)
	if err != nil {
		return err
	}
	s := grpc.NewServer(grpc.WaitForHandlers(true))
	defer s.Stop()
	defer context.AfterFunc(ctx, s.Stop)()
	podresourcesv1.RegisterPodResourcesListerServer(s, lister{cfg: cfg})
	return s.Serve(l)
}

type lister struct {
	podresourcesv1.UnimplementedPodResourcesListerServer
	cfg Config
}

func (l lister) List(context.Context, *podresourcesv1.ListPodResourcesRequest) (*podresourcesv1.ListPodResourcesResponse, error) {
	out := &podresourcesv1.ListPodResourcesResponse{}
	for _, p := range l.cfg.Pods() {
		out.PodResources = append(out.PodResources, l.podResources(p))
	}
	slices.SortFunc(out.PodResources, func(a, b *podresourcesv1.PodResources) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return out, nil
}

func (l lister) Get(_ context.Context, r *podresourcesv1.GetPodResourcesRequest) (*podresourcesv1.GetPodResourcesResponse, error) {
	for _, p := range l.cfg.Pods() {
		if p.Namespace == r.PodNamespace && p.Name == r.PodName {
			return &podresourcesv1.GetPodResourcesResponse{PodResources: l.podResources(p)}, nil
		}
	}
	return nil, fmt.Errorf("pod %s in namespace %s not found", r.PodName, r.PodNamespace) // clients match this message
}

func (l lister) GetAllocatableResources(context.Context, *podresourcesv1.AllocatableResourcesRequest) (*podresourcesv1.AllocatableResourcesResponse, error) {
	c := containerResources(l.cfg.Allocatable()...)
	return &podresourcesv1.AllocatableResourcesResponse{Devices: c.Devices, CpuIds: c.CpuIds, Memory: c.Memory}, nil
}

// podResources omits non-sidecar init containers, because other containers may reuse their resources.
func (l lister) podResources(p *v1.Pod) *podresourcesv1.PodResources {
	out := &podresourcesv1.PodResources{Namespace: p.Namespace, Name: p.Name}
	for i, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		if i < len(p.Spec.InitContainers) && !pods.Restartable(&c) {
			continue
		}
		r := containerResources(l.cfg.Granted(p.UID, c.Name))
		r.Name = c.Name
		if l.cfg.DynamicResources != nil {
			r.DynamicResources = l.cfg.DynamicResources(p, c.Name)
		}
		out.Containers = append(out.Containers, r)
	}
	return out
}

func containerResources(grants ...placement.Grant) *podresourcesv1.ContainerResources {
	out := &podresourcesv1.ContainerResources{}
	for _, g := range grants {
		for _, cpu := range g.CPUs {
			out.CpuIds = append(out.CpuIds, int64(cpu))
		}
		for _, name := range slices.Sorted(maps.Keys(g.Memory)) {
			out.Memory = append(out.Memory, &podresourcesv1.ContainerMemory{MemoryType: string(name), Size: uint64(g.Memory[name]), Topology: topologyInfo(g.Nodes)})
		}
		for _, name := range slices.Sorted(maps.Keys(g.Devices)) {
			for _, d := range g.Devices[name] {
				out.Devices = append(out.Devices, &podresourcesv1.ContainerDevices{ResourceName: name, DeviceIds: []string{d.ID}, Topology: topologyInfo(d.Nodes)})
			}
		}
	}
	return out
}

func topologyInfo(nodes placement.Nodes) *podresourcesv1.TopologyInfo {
	if nodes == 0 {
		return nil
	}
	out := &podresourcesv1.TopologyInfo{}
	for _, id := range nodes.IDs() {
		out.Nodes = append(out.Nodes, &podresourcesv1.NUMANode{ID: int64(id)})
	}
	return out
}
