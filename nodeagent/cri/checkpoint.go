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

// CheckpointContainer has the runtime write a container's state to an archive. The container stands still meanwhile, and
// runs on afterwards, also when ctx ends first.
func (c *Client) CheckpointContainer(ctx context.Context, req *runtimeapi.CheckpointContainerRequest) error {
	_, err := c.rt.CheckpointContainer(ctx, req)
	if end, ok := ctx.Deadline(); err != nil && (ctx.Err() != nil || ok && time.Until(end) < time.Second) { // the runtime may see the end first
		err = errors.Join(err, c.Thaw(context.WithoutCancel(ctx), req.ContainerId))
	}
	return err
}

// Thaw lets a container run on. containerd does so within the call that froze it, and so not when that is given up.
func (c *Client) Thaw(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "containerd-namespace", "k8s.io"), callTimeout)
	defer cancel()
	tasks := tasksapi.NewTasksClient(c.conn)
	got, err := tasks.Get(ctx, &tasksapi.GetRequest{ContainerID: id})
	if err == nil && got.GetProcess().GetStatus() == task.Status_PAUSED {
		_, err = tasks.Resume(ctx, &tasksapi.ResumeTaskRequest{ContainerID: id})
	}
	if err != nil {
		return fmt.Errorf("the container may stand still until `ctr -n k8s.io tasks resume %s`: %w", id, err)
	}
	return nil
}
