package deviceplugins

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

const (
	callTimeout     = time.Minute // other pods that want something of their own wait meanwhile
	preStartTimeout = api.KubeletPreStartContainerRPCTimeoutInSecs * time.Second
)

// plugin is one registration.
type plugin struct {
	resource string
	socket   string // that it registered from
	conn     *grpc.ClientConn
	api      api.DevicePluginClient
	options  *api.DevicePluginOptions
	devices  map[string]device // nil before its first list; under Plugins.mu
}

func (c *plugin) hangUp() { _ = c.conn.Close() } // fails only the second time

// Plugin is a device plugin with the devices that it listed at one moment. The error of a call during which it left is ErrAway.
type Plugin struct {
	c                  *plugin
	Healthy, Unhealthy []placement.Device
}

func (p Plugin) failed(call string, err error) error {
	if code := status.Code(err); code == codes.Unavailable || code == codes.Canceled {
		return fmt.Errorf("%s: %v: the device plugin of %s %w", call, err, p.c.resource, ErrAway)
	}
	return fmt.Errorf("%s of the device plugin of %s: %w", call, p.c.resource, err)
}

// Stock is what a plan takes the plugin's devices from. It asks the plugin within ctx.
func (p Plugin) Stock(ctx context.Context) placement.Stock {
	s := placement.Stock{Healthy: p.Healthy, Unhealthy: p.Unhealthy}
	if !p.c.options.GetPreferredAllocationAvailable {
		return s
	}
	s.Prefer = func(available, must []string, size int) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		got, err := p.c.api.GetPreferredAllocation(ctx, &api.PreferredAllocationRequest{ContainerRequests: []*api.ContainerPreferredAllocationRequest{
			{AvailableDeviceIDs: available, MustIncludeDeviceIDs: must, AllocationSize: int32(size)}}})
		if err != nil {
			return nil, p.failed("GetPreferredAllocation", err)
		}
		if len(got.ContainerResponses) == 0 {
			return nil, nil
		}
		return got.ContainerResponses[0].GetDeviceIDs(), nil
	}
	return s
}

// Allocate tells the plugin that one container gets these devices, and returns what that needs to use them.
func (p Plugin) Allocate(ctx context.Context, ids []string) (*api.ContainerAllocateResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	got, err := p.c.api.Allocate(ctx, &api.AllocateRequest{ContainerRequests: []*api.ContainerAllocateRequest{{DevicesIds: ids}}})
	if err != nil {
		return nil, p.failed("Allocate", err)
	}
	if len(got.ContainerResponses) == 0 {
		return nil, fmt.Errorf("the device plugin of %s answers Allocate with nothing for the container", p.c.resource)
	}
	return got.ContainerResponses[0], nil
}

// WantsPreStart says whether no container may start without the plugin.
func (p Plugin) WantsPreStart() bool { return p.c.options.PreStartRequired }

// PreStart lets the plugin, if it wants that, make devices ready for a container that is about to start.
func (p Plugin) PreStart(ctx context.Context, ids []string) error {
	if !p.WantsPreStart() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, preStartTimeout)
	defer cancel()
	if _, err := p.c.api.PreStartContainer(ctx, &api.PreStartContainerRequest{DevicesIds: ids}); err != nil {
		return p.failed("PreStartContainer", err)
	}
	return nil
}
