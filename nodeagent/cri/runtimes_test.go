package cri

import (
	"context"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"

	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types/task"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// fakeContainerd has one container, whose checkpoint never completes.
type fakeContainerd struct {
	runtimeapi.UnimplementedRuntimeServiceServer
	config             string                                // reported in the verbose status
	linuxRuntimeConfig *runtimeapi.LinuxRuntimeConfiguration // nil simulates a version without RuntimeConfig
	containerFrozen    atomic.Bool
	onCheckpoint       func()
}

func (c *fakeContainerd) serve(t *testing.T) *Client {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	runtimeapi.RegisterRuntimeServiceServer(s, c)
	tasksapi.RegisterTasksServer(s, fakeTasks{containerd: c})
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	client, err := Dial(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close(context.Background()) })
	return client
}

func (c *fakeContainerd) Status(context.Context, *runtimeapi.StatusRequest) (*runtimeapi.StatusResponse, error) {
	return &runtimeapi.StatusResponse{Status: &runtimeapi.RuntimeStatus{}, Info: map[string]string{"config": c.config}}, nil
}

func (c *fakeContainerd) RuntimeConfig(ctx context.Context, r *runtimeapi.RuntimeConfigRequest) (*runtimeapi.RuntimeConfigResponse, error) {
	if c.linuxRuntimeConfig == nil {
		return c.UnimplementedRuntimeServiceServer.RuntimeConfig(ctx, r)
	}
	return &runtimeapi.RuntimeConfigResponse{Linux: c.linuxRuntimeConfig}, nil
}

func (c *fakeContainerd) CheckpointContainer(ctx context.Context, _ *runtimeapi.CheckpointContainerRequest) (*runtimeapi.CheckpointContainerResponse, error) {
	c.containerFrozen.Store(true)
	c.onCheckpoint()
	<-ctx.Done()
	return nil, ctx.Err()
}

type fakeTasks struct {
	tasksapi.UnimplementedTasksServer
	containerd *fakeContainerd
}

func (t fakeTasks) Get(context.Context, *tasksapi.GetRequest) (*tasksapi.GetResponse, error) {
	return &tasksapi.GetResponse{Process: &task.Process{Status: map[bool]task.Status{true: task.Status_PAUSED, false: task.Status_RUNNING}[t.containerd.containerFrozen.Load()]}}, nil
}

func (t fakeTasks) Resume(context.Context, *tasksapi.ResumeTaskRequest) (*emptypb.Empty, error) {
	t.containerd.containerFrozen.Store(false)
	return &emptypb.Empty{}, nil
}

func TestCheckpointContainer_ResumesAfterCancel(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := &fakeContainerd{onCheckpoint: cancel}
	if err := c.serve(t).CheckpointContainer(ctx, &runtimeapi.CheckpointContainerRequest{ContainerId: "c"}); err == nil || c.containerFrozen.Load() {
		t.Errorf("frozen: %v, after %v", c.containerFrozen.Load(), err)
	}
}

func TestCgroupDriver_ContainerdVersions(t *testing.T) {
	old := func(runtime string) *fakeContainerd {
		return &fakeContainerd{config: `{"containerd":{"defaultRuntimeName":"a","runtimes":{"a":` + runtime + `}}}`}
	}
	for name, c := range map[string]struct {
		rt   *fakeContainerd
		want string
	}{
		"2, systemd":      {&fakeContainerd{linuxRuntimeConfig: &runtimeapi.LinuxRuntimeConfiguration{}}, "systemd"},
		"2, cgroupfs":     {&fakeContainerd{linuxRuntimeConfig: &runtimeapi.LinuxRuntimeConfiguration{CgroupDriver: runtimeapi.CgroupDriver_CGROUPFS}}, "cgroupfs"},
		"1, systemd":      {old(`{"runtimeType":"io.containerd.runc.v2","options":{"SystemdCgroup":true}}`), "systemd"},
		"1, by default":   {old(`{"runtimeType":"io.containerd.runc.v2","options":null}`), "cgroupfs"},
		"1, another shim": {old(`{"runtimeType":"io.containerd.kata.v2"}`), ""},
		"another runtime": {&fakeContainerd{}, ""},
	} {
		if got := CgroupDriver(t.Context(), c.rt.serve(t)); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestContainerConfig_StopSignal(t *testing.T) {
	for signal, want := range map[v1.Signal]runtimeapi.Signal{v1.SIGUSR1: runtimeapi.Signal_SIGNAL_SIGUSR1,
		v1.SIGRTMINPLUS3: runtimeapi.Signal_SIGNAL_SIGRTMINPLUS3, v1.SIGRTMAXMINUS1: runtimeapi.Signal_SIGNAL_SIGRTMAXMINUS1} {
		cfg, err := ContainerConfig(&v1.Pod{}, &v1.Container{Lifecycle: &v1.Lifecycle{StopSignal: &signal}}, ContainerOptions{Resources: &runtimeapi.LinuxContainerResources{}})
		if cfg.GetStopSignal() != want {
			t.Errorf("%s: %v, %v", signal, cfg.GetStopSignal(), err)
		}
	}
}
