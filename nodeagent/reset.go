package nodeagent

import (
	"context"
	"errors"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

const removalRetryInterval = 250 * time.Millisecond

// RemoveAllPods stops and removes every pod of the runtime. The agent must not be running.
//
// The runtime can still be working on the agent's last requests, and refuses to remove a container that it is starting
// or already removing. Failed removals are therefore repeated for retryPeriod after the first attempt at all pods.
func RemoveAllPods(ctx context.Context, runtime *cri.Client, retryPeriod time.Duration) error {
	var deadline time.Time
	var failure error
	for {
		sandboxes, err := runtime.ListPodSandbox(ctx, nil)
		if err != nil {
			return errors.Join(failure, err)
		}
		if len(sandboxes) == 0 {
			return nil
		}
		failure = nil
		for _, sandbox := range sandboxes {
			if err := stopAndRemoveSandbox(ctx, runtime, sandbox.Id); !cri.IsNotFound(err) {
				failure = errors.Join(failure, err)
			}
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(retryPeriod)
		}
		if !time.Now().Before(deadline) {
			return failure
		}
		if !delay.Sleep(ctx, removalRetryInterval) {
			return errors.Join(failure, ctx.Err())
		}
	}
}

func stopAndRemoveSandbox(ctx context.Context, runtime *cri.Client, id string) error {
	if err := runtime.StopPodSandbox(ctx, id); err != nil {
		return err
	}
	if err := runtime.RemovePodSandbox(ctx, id); !isRunningTaskError(err) {
		return err
	}
	containers, err := runtime.ListContainers(ctx, &runtimeapi.ContainerFilter{PodSandboxId: id})
	if err != nil {
		return err
	}
	for _, container := range containers {
		if err := removeContainerAndTask(ctx, runtime, container.Id); err != nil && !cri.IsNotFound(err) {
			return err
		}
	}
	return runtime.RemovePodSandbox(ctx, id)
}
