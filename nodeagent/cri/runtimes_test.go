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

// containerd has one container, and a checkpoint of it never ends.
type containerd struct {
	runtimeapi.UnimplementedRuntimeServiceServer
	config string                                // that it tells in its status
	linux  *runtimeapi.LinuxRuntimeConfiguration // nil: it is older than that call
	frozen atomic.Bool
	began  func()
}

func (c *containerd) serve(t *testing.T) *Client {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	runtimeapi.RegisterRuntimeServiceServer(s, c)
	tasksapi.RegisterTasksServer(s, tasks{c: c})
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	client, err := Dial(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close(context.Background()) })
	return client
}

func (c *containerd) Status(context.Context, *runtimeapi.StatusRequest) (*runtimeapi.StatusResponse, error) {
	return &runtimeapi.StatusResponse{Status: &runtimeapi.RuntimeStatus{}, Info: map[string]string{"config": c.config}}, nil
}

func (c *containerd) RuntimeConfig(ctx context.Context, r *runtimeapi.RuntimeConfigRequest) (*runtimeapi.RuntimeConfigResponse, error) {
	if c.linux == nil {
		return c.UnimplementedRuntimeServiceServer.RuntimeConfig(ctx, r)
	}
	return &runtimeapi.RuntimeConfigResponse{Linux: c.linux}, nil
}

func (c *containerd) CheckpointContainer(ctx context.Context, _ *runtimeapi.CheckpointContainerRequest) (*runtimeapi.CheckpointContainerResponse, error) {
	c.frozen.Store(true)
	c.began()
	<-ctx.Done()
	return nil, ctx.Err()
}

type tasks struct {
	tasksapi.UnimplementedTasksServer
	c *containerd
}

func (t tasks) Get(context.Context, *tasksapi.GetRequest) (*tasksapi.GetResponse, error) {
	return &tasksapi.GetResponse{Process: &task.Process{Status: map[bool]task.Status{true: task.Status_PAUSED, false: task.Status_RUNNING}[t.c.frozen.Load()]}}, nil
}

func (t tasks) Resume(context.Context, *tasksapi.ResumeTaskRequest) (*emptypb.Empty, error) {
	t.c.frozen.Store(false)
	return &emptypb.Empty{}, nil
}

func TestAContainerRunsOnAfterACheckpointThatWasGivenUp(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	c := &containerd{began: giveUp}
	if err := c.serve(t).CheckpointContainer(ctx, &runtimeapi.CheckpointContainerRequest{ContainerId: "c"}); err == nil || c.frozen.Load() {
		t.Errorf("frozen: %v, after %v", c.frozen.Load(), err)
	}
}

func TestEachContainerdTellsItsCgroupDriver(t *testing.T) {
	old := func(runtime string) *containerd {
		return &containerd{config: `{"containerd":{"defaultRuntimeName":"a","runtimes":{"a":` + runtime + `}}}`}
	}
	for name, c := range map[string]struct {
		rt   *containerd
		want string
	}{
		"2, systemd":      {&containerd{linux: &runtimeapi.LinuxRuntimeConfiguration{}}, "systemd"},
		"2, cgroupfs":     {&containerd{linux: &runtimeapi.LinuxRuntimeConfiguration{CgroupDriver: runtimeapi.CgroupDriver_CGROUPFS}}, "cgroupfs"},
		"1, systemd":      {old(`{"runtimeType":"io.containerd.runc.v2","options":{"SystemdCgroup":true}}`), "systemd"},
		"1, by default":   {old(`{"runtimeType":"io.containerd.runc.v2","options":null}`), "cgroupfs"},
		"1, another shim": {old(`{"runtimeType":"io.containerd.kata.v2"}`), ""},
		"another runtime": {&containerd{}, ""},
	} {
		if got := CgroupDriver(t.Context(), c.rt.serve(t)); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestTheRuntimeIsToldTheStopSignal(t *testing.T) {
	for signal, want := range map[v1.Signal]runtimeapi.Signal{v1.SIGUSR1: runtimeapi.Signal_SIGNAL_SIGUSR1,
		v1.SIGRTMINPLUS3: runtimeapi.Signal_SIGNAL_SIGRTMINPLUS3, v1.SIGRTMAXMINUS1: runtimeapi.Signal_SIGNAL_SIGRTMAXMINUS1} {
		cfg, err := ContainerConfig(&v1.Pod{}, &v1.Container{Lifecycle: &v1.Lifecycle{StopSignal: &signal}}, ContainerOptions{Resources: &runtimeapi.LinuxContainerResources{}})
		if cfg.GetStopSignal() != want {
			t.Errorf("%s: %v, %v", signal, cfg.GetStopSignal(), err)
		}
	}
}
