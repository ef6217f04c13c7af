package nodeagent

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// host is a runtime with pods that run, and the cgroups that they run in. What
// is asked of either is in log, in the order in which it came.
type host struct {
	runtimeapi.UnimplementedRuntimeServiceServer
	socket string

	mu         sync.Mutex
	containers map[string]*runtimeapi.ContainerStatus
	boxes      []*runtimeapi.PodSandbox
	memory     map[string]uint64 // working set by container ID, or by the UID of a pod
	refuse     error             // every change of resources
	fails      map[string]error  // calls of the runtime, by name
	failsOnce  map[string]error  // the same, for only the next call
	log        []string
	abilities  runtimeapi.StatusResponse
	noAddress  bool // sandboxes have lost their network namespace

	beforeListContainers func() // optional; called with mu held
}

func newHost(t *testing.T) *host {
	t.Helper()
	h := &host{socket: filepath.Join(t.TempDir(), "cri.sock"), containers: map[string]*runtimeapi.ContainerStatus{}, memory: map[string]uint64{}}
	l, err := net.Listen("unix", h.socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, req any, call *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		h.mu.Lock()
		method := path.Base(call.FullMethod)
		err := cmp.Or(h.failsOnce[method], h.fails[method])
		delete(h.failsOnce, method)
		h.mu.Unlock()
		if err != nil {
			return nil, err
		}
		return next(ctx, req)
	}))
	runtimeapi.RegisterRuntimeServiceServer(s, h)
	runtimeapi.RegisterImageServiceServer(s, hostImages{h: h})
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return h
}

// run makes a sandbox and a running container for each one of the pod.
func (h *host) run(pod *v1.Pod) {
	labels := map[string]string{ktypes.KubernetesPodUIDLabel: string(pod.UID), ktypes.KubernetesPodNameLabel: pod.Name, ktypes.KubernetesPodNamespaceLabel: pod.Namespace}
	h.boxes = append(h.boxes, &runtimeapi.PodSandbox{Id: "sb-" + pod.Name, Labels: labels, CreatedAt: 1})
	for i := range pod.Spec.Containers {
		c := &pod.Spec.Containers[i]
		l := maps.Clone(labels)
		l[ktypes.KubernetesContainerNameLabel] = c.Name
		id := pod.Name + "-" + c.Name
		h.containers[id] = &runtimeapi.ContainerStatus{Id: id, Labels: l, State: runtimeapi.ContainerState_CONTAINER_RUNNING, CreatedAt: 1, StartedAt: 1,
			Annotations: map[string]string{"io.kubernetes.container.hash": pods.SpecHash(c)}}
	}
}

func (h *host) note(format string, args ...any) { h.log = append(h.log, fmt.Sprintf(format, args...)) }

// took returns what was asked since the last call.
func (h *host) took() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := strings.Join(h.log, ", ")
	h.log = nil
	return out
}

// calls counts what was asked, by how it begins.
func (h *host) calls(what string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, l := range h.log {
		if strings.HasPrefix(l, what) {
			n++
		}
	}
	return n
}

func (h *host) Status(context.Context, *runtimeapi.StatusRequest) (*runtimeapi.StatusResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return proto.CloneOf(&h.abilities), nil
}

func (h *host) ListPodSandbox(_ context.Context, r *runtimeapi.ListPodSandboxRequest) (*runtimeapi.ListPodSandboxResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := &runtimeapi.ListPodSandboxResponse{}
	for _, b := range h.boxes {
		if r.GetFilter() == nil || b.Labels[ktypes.KubernetesPodUIDLabel] == r.GetFilter().GetLabelSelector()[ktypes.KubernetesPodUIDLabel] {
			out.Items = append(out.Items, proto.CloneOf(b))
		}
	}
	return out, nil
}

func (h *host) PodSandboxStatus(context.Context, *runtimeapi.PodSandboxStatusRequest) (*runtimeapi.PodSandboxStatusResponse, error) {
	if h.noAddress {
		return &runtimeapi.PodSandboxStatusResponse{Status: &runtimeapi.PodSandboxStatus{Network: &runtimeapi.PodSandboxNetworkStatus{}}}, nil
	}
	return &runtimeapi.PodSandboxStatusResponse{Status: &runtimeapi.PodSandboxStatus{Network: &runtimeapi.PodSandboxNetworkStatus{Ip: "10.0.0.1"}}}, nil
}

func (h *host) ListContainers(_ context.Context, r *runtimeapi.ListContainersRequest) (*runtimeapi.ListContainersResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.beforeListContainers != nil {
		h.beforeListContainers()
	}
	out := &runtimeapi.ListContainersResponse{}
	for _, id := range slices.Sorted(maps.Keys(h.containers)) {
		if uid := h.containers[id].Labels[ktypes.KubernetesPodUIDLabel]; len(r.GetFilter().GetLabelSelector()) == 0 || uid == r.GetFilter().GetLabelSelector()[ktypes.KubernetesPodUIDLabel] {
			out.Containers = append(out.Containers, &runtimeapi.Container{Id: id, PodSandboxId: "sb-" + strings.Split(id, "-")[0], Labels: h.containers[id].Labels, Metadata: h.containers[id].Metadata, State: h.containers[id].State})
		}
	}
	return out, nil
}

func (h *host) ContainerStatus(_ context.Context, r *runtimeapi.ContainerStatusRequest) (*runtimeapi.ContainerStatusResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.containers[r.ContainerId]
	if c == nil {
		return nil, status.Error(codes.NotFound, r.ContainerId)
	}
	// gRPC encodes the response after the lock is released, so it must not share state with the fake runtime.
	return &runtimeapi.ContainerStatusResponse{Status: proto.CloneOf(c)}, nil
}

func (h *host) ContainerStats(_ context.Context, r *runtimeapi.ContainerStatsRequest) (*runtimeapi.ContainerStatsResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &runtimeapi.ContainerStatsResponse{Stats: &runtimeapi.ContainerStats{Memory: &runtimeapi.MemoryUsage{WorkingSetBytes: &runtimeapi.UInt64Value{Value: h.memory[r.ContainerId]}}}}, nil
}

func (h *host) UpdateContainerResources(_ context.Context, r *runtimeapi.UpdateContainerResourcesRequest) (*runtimeapi.UpdateContainerResourcesResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.refuse != nil {
		return nil, h.refuse
	}
	h.note("%s %s%s", r.ContainerId, shape(uint64(r.Linux.CpuShares), r.Linux.CpuQuota, r.Linux.MemoryLimitInBytes), strings.TrimSuffix(" on "+r.Linux.CpusetCpus, " on "))
	return &runtimeapi.UpdateContainerResourcesResponse{}, nil
}

func (h *host) StopContainer(_ context.Context, r *runtimeapi.StopContainerRequest) (*runtimeapi.StopContainerResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.note("%s stopped", r.ContainerId)
	h.containers[r.ContainerId].State = runtimeapi.ContainerState_CONTAINER_EXITED
	return &runtimeapi.StopContainerResponse{}, nil
}

func (h *host) StopPodSandbox(_ context.Context, r *runtimeapi.StopPodSandboxRequest) (*runtimeapi.StopPodSandboxResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, b := range h.boxes {
		if b.Id == r.PodSandboxId {
			b.State = runtimeapi.PodSandboxState_SANDBOX_NOTREADY
		}
	}
	return &runtimeapi.StopPodSandboxResponse{}, nil
}

// CreateContainer makes one that runs at once.
func (h *host) CreateContainer(_ context.Context, r *runtimeapi.CreateContainerRequest) (*runtimeapi.CreateContainerResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := r.Config.Labels[ktypes.KubernetesPodNameLabel] + "-" + r.Config.Metadata.Name
	h.containers[id] = &runtimeapi.ContainerStatus{Id: id, Labels: r.Config.Labels, Annotations: r.Config.Annotations, State: runtimeapi.ContainerState_CONTAINER_RUNNING, CreatedAt: 1, StartedAt: 1}
	return &runtimeapi.CreateContainerResponse{ContainerId: id}, nil
}

func (h *host) StartContainer(context.Context, *runtimeapi.StartContainerRequest) (*runtimeapi.StartContainerResponse, error) {
	return &runtimeapi.StartContainerResponse{}, nil
}

// ExecSync runs what never ends.
func (h *host) ExecSync(ctx context.Context, r *runtimeapi.ExecSyncRequest) (*runtimeapi.ExecSyncResponse, error) {
	_, limited := ctx.Deadline()
	h.mu.Lock()
	h.note("exec, limited: %v", limited || r.Timeout > 0)
	h.mu.Unlock()
	<-ctx.Done()
	return nil, ctx.Err()
}

// hostImages has the image "x", and no registry; to pull "endless" takes for ever.
type hostImages struct {
	runtimeapi.UnimplementedImageServiceServer
	h *host
}

func (i hostImages) ImageStatus(_ context.Context, r *runtimeapi.ImageStatusRequest) (*runtimeapi.ImageStatusResponse, error) {
	if r.Image.Image != "x" {
		return &runtimeapi.ImageStatusResponse{}, nil
	}
	return &runtimeapi.ImageStatusResponse{Image: &runtimeapi.Image{Id: "x"}}, nil
}

func (i hostImages) PullImage(ctx context.Context, r *runtimeapi.PullImageRequest) (*runtimeapi.PullImageResponse, error) {
	if r.Image.Image != "endless" {
		return nil, status.Error(codes.Unavailable, "no registry")
	}
	i.h.mu.Lock()
	i.h.note("pull")
	i.h.mu.Unlock()
	<-ctx.Done()
	return nil, ctx.Err()
}

// shape writes limits as shares/quota/MiB.
func shape(shares uint64, quota, memory int64) string {
	return fmt.Sprintf("%d/%d/%d", shares, quota, memory>>20)
}

// hostCgroups are the cgroups of a host.
type hostCgroups struct{ *host }

func (h hostCgroups) Parent(types.UID, v1.PodQOSClass) string { return "/" }
func (h hostCgroups) Remove(types.UID) error                  { return h.fails["cgroups"] }
func (h hostCgroups) Pods() []types.UID                       { return nil }

func (h hostCgroups) Ensure(uid types.UID, _ v1.PodQOSClass, l cgroups.Limits) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.note("pod %s %s", uid, shape(l.CPUShares, l.CPUQuota, l.MemoryBytes))
	return nil
}

func (h hostCgroups) EnsureClasses(c cgroups.Classes) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.note("all %s, burstable %s", shape(c.All.CPUShares, c.All.CPUQuota, c.All.MemoryBytes), shape(c.Burstable.CPUShares, c.Burstable.CPUQuota, c.Burstable.MemoryBytes))
	return nil
}

func (h hostCgroups) WorkingSet(uid types.UID, _ v1.PodQOSClass) (int64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int64(h.memory[string(uid)]), nil
}

// Tasks are as many as the pod has MiB of memory.
func (h hostCgroups) Tasks(uid types.UID, qos v1.PodQOSClass) (int64, error) {
	n, err := h.WorkingSet(uid, qos)
	return n >> 20, err
}

var _ podCgroups = hostCgroups{}

func dial(t *testing.T, h *host) *cri.Client {
	t.Helper()
	c, err := cri.Dial(h.socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}
