package nodeagent

import (
	"context"
	"net"
	"testing"

	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types/task"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// staleTaskRuntime is a fake containerd that refuses to remove a container until its task is deleted.
type staleTaskRuntime struct {
	runtimeapi.UnimplementedRuntimeServiceServer
	tasks *fakeTaskService
}

type fakeTaskService struct {
	tasksapi.UnimplementedTasksServer
	state   task.Status
	deleted bool
}

func (s staleTaskRuntime) RemoveContainer(context.Context, *runtimeapi.RemoveContainerRequest) (*runtimeapi.RemoveContainerResponse, error) {
	if !s.tasks.deleted {
		return nil, status.Error(codes.Unknown, `failed to delete containerd container "c": cannot delete running task c: failed precondition`)
	}
	return &runtimeapi.RemoveContainerResponse{}, nil
}

func (s *fakeTaskService) Get(ctx context.Context, _ *tasksapi.GetRequest) (*tasksapi.GetResponse, error) {
	if md, _ := metadata.FromIncomingContext(ctx); len(md["containerd-namespace"]) != 1 {
		return nil, status.Error(codes.FailedPrecondition, "namespace is required")
	}
	return &tasksapi.GetResponse{Process: &task.Process{Status: s.state}}, nil
}

func (s *fakeTaskService) Delete(context.Context, *tasksapi.DeleteTaskRequest) (*tasksapi.DeleteResponse, error) {
	s.deleted = true
	return &tasksapi.DeleteResponse{}, nil
}

// A container with a leftover task is removed if the task has stopped, and kept if it is running.
func TestRemoveContainer_DeletesStoppedTask(t *testing.T) {
	for state, gone := range map[task.Status]bool{task.Status_STOPPED: true, task.Status_RUNNING: false} {
		s, socket := &fakeTaskService{state: state}, t.TempDir()+"/s"
		l, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		g := grpc.NewServer()
		runtimeapi.RegisterRuntimeServiceServer(g, staleTaskRuntime{tasks: s})
		tasksapi.RegisterTasksServer(g, s)
		go func() { _ = g.Serve(l) }()
		t.Cleanup(g.Stop)
		n := agentOn(t, newHost(t), t.TempDir())
		if n.runtime, err = cri.Dial(socket); err != nil {
			t.Fatal(err)
		}
		n.rewire()
		w := newWorker(n.workers.deps, cri.Ref{UID: "u"})
		if err := w.removeContainer(context.Background(), pods.Input{}, "c"); (err == nil) != gone || s.deleted != gone {
			t.Errorf("task %s: got error %v and deleted %v, want deleted %v", state, err, s.deleted, gone)
		}
	}
}
