package apiserver

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/fairness"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// UseSchedulerPriority gives the requests of a loopback configuration the scheduler's priority level. Do not use it for
// a client whose requests another API request waits for.
func UseSchedulerPriority(c *rest.Config) { c.Wrap(fairness.Scheduler.Mark) }

// UseControllerPriority is like UseSchedulerPriority, for the controllers' priority level.
func UseControllerPriority(c *rest.Config) { c.Wrap(fairness.Controllers.Mark) }

var nodeStreamDelays = map[string]fairness.Delay{
	peerapi.NodeFeedRoute.Path: fairness.LongDelay, PathUpkeep: fairness.LongDelay, PathPolicies: fairness.ShortDelay,
}

// installFairness applies priority and fairness to the scheduler and the controllers, and throttles the nodes.
func installFairness(front, kube *genericapiserver.Config, client kubernetes.Interface) error {
	if front.FlowControl == nil {
		return nil
	}
	front.FlowControl = fairness.Classifier{Interface: front.FlowControl, ControllerGroup: controllerauth.Group}
	build := front.BuildHandlerChainFunc
	front.BuildHandlerChainFunc = func(api http.Handler, c *genericapiserver.Config) http.Handler {
		return fairness.ThrottleNodes(fairness.Filter(build(api, c)), nodeStreamDelays)
	}
	return kube.AddPostStartHook("tripod-priority-levels", func(hook genericapiserver.PostStartHookContext) error {
		go createPriorityLevels(hook, client) // A full store or a failing webhook must not keep the server from starting.
		return nil
	})
}

// createPriorityLevels retries until it succeeds or ctx ends.
func createPriorityLevels(ctx context.Context, client kubernetes.Interface) {
	_ = delay.Poll(ctx, 10*time.Second, func(ctx context.Context) (bool, error) {
		err := fairness.CreateLevels(ctx, client.FlowcontrolV1())
		if err != nil && ctx.Err() == nil {
			slog.Warn("cannot create the priority levels of the scheduler and the controllers; retrying", "error", err)
		}
		return err == nil, nil
	})
}
