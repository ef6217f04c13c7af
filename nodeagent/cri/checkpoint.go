package cri

import (
	"context"
	"errors"
	"fmt"
	"time"

	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types/task"
	"google.golang.org/grpc/metadata"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// CheckpointContainer asks the runtime to write a container's state to an archive. The container is paused during the
// call and resumed afterwards, even if ctx is canceled.
func (c *Client) CheckpointContainer(ctx context.Context, req *runtimeapi.CheckpointContainerRequest) error {
	_, err := c.rt.CheckpointContainer(ctx, req)
	if end, ok := ctx.Deadline(); err != nil && (ctx.Err() != nil || ok && time.Until(end) < time.Second) { // the runtime may hit the deadline first
		err = errors.Join(err, c.Thaw(context.WithoutCancel(ctx), req.ContainerId))
	}
	return err
}

// Thaw resumes a paused container. containerd resumes it as part of the checkpoint call, and so fails to if that call
// is canceled.
func (c *Client) Thaw(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "containerd-namespace", "k8s.io"), callTimeout)
	defer cancel()
	tasks := tasksapi.NewTasksClient(c.conn)
	got, err := tasks.Get(ctx, &tasksapi.GetRequest{ContainerID: id})
	if err == nil && got.GetProcess().GetStatus() == task.Status_PAUSED {
		_, err = tasks.Resume(ctx, &tasksapi.ResumeTaskRequest{ContainerID: id})
	}
	if err != nil {
		return fmt.Errorf("the container may stay paused until you run `ctr -n k8s.io tasks resume %s`: %w", id, err)
	}
	return nil
}
