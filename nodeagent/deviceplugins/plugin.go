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
	callTimeout     = time.Minute // a call blocks other pods that need exclusive resources
	preStartTimeout = api.KubeletPreStartContainerRPCTimeoutInSecs * time.Second
)

// pluginConnection is the connection to one registered plugin.
type pluginConnection struct {
	resource string
	socket   string // the registration socket
	conn     *grpc.ClientConn
	api      api.DevicePluginClient
	options  *api.DevicePluginOptions
	devices  map[string]device // nil before the first list; guarded by Plugins.mu
}

func (c *pluginConnection) disconnect() { _ = c.conn.Close() } // fails only if already closed

// Plugin is a device plugin with a snapshot of its devices. If the plugin disconnects during a call, the error wraps
// ErrDisconnected.
type Plugin struct {
	connection         *pluginConnection
	Healthy, Unhealthy []placement.Device
}

func (p Plugin) wrapError(call string, err error) error {
	if code := status.Code(err); code == codes.Unavailable || code == codes.Canceled {
		return fmt.Errorf("%s: %v: the device plugin of %s %w", call, err, p.connection.resource, ErrDisconnected)
	}
	return fmt.Errorf("%s of the device plugin of %s: %w", call, p.connection.resource, err)
}

// Stock returns the plugin's devices as input for placement. ctx bounds the GetPreferredAllocation calls.
func (p Plugin) Stock(ctx context.Context) placement.DeviceInventory {
	s := placement.DeviceInventory{Healthy: p.Healthy, Unhealthy: p.Unhealthy}
	if !p.connection.options.GetPreferredAllocationAvailable {
		return s
	}
	s.Prefer = func(available, must []string, size int) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		got, err := p.connection.api.GetPreferredAllocation(ctx, &api.PreferredAllocationRequest{ContainerRequests: []*api.ContainerPreferredAllocationRequest{
			{AvailableDeviceIDs: available, MustIncludeDeviceIDs: must, AllocationSize: int32(size)}}})
		if err != nil {
			return nil, p.wrapError("GetPreferredAllocation", err)
		}
		if len(got.ContainerResponses) == 0 {
			return nil, nil
		}
		return got.ContainerResponses[0].GetDeviceIDs(), nil
	}
	return s
}

// Allocate allocates the devices to one container and returns the settings that the container needs to use them.
func (p Plugin) Allocate(ctx context.Context, ids []string) (*api.ContainerAllocateResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	got, err := p.connection.api.Allocate(ctx, &api.AllocateRequest{ContainerRequests: []*api.ContainerAllocateRequest{{DevicesIds: ids}}})
	if err != nil {
		return nil, p.wrapError("Allocate", err)
	}
	if len(got.ContainerResponses) == 0 {
		return nil, fmt.Errorf("the device plugin of %s returned no container response from Allocate", p.connection.resource)
	}
	return got.ContainerResponses[0], nil
}

// WantsPreStart reports whether the plugin requires PreStartContainer before each container start.
func (p Plugin) WantsPreStart() bool { return p.connection.options.PreStartRequired }

// PreStart calls PreStartContainer for the devices if the plugin requires it.
func (p Plugin) PreStart(ctx context.Context, ids []string) error {
	if !p.WantsPreStart() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, preStartTimeout)
	defer cancel()
	if _, err := p.connection.api.PreStartContainer(ctx, &api.PreStartContainerRequest{DevicesIds: ids}); err != nil {
		return p.wrapError("PreStartContainer", err)
	}
	return nil
}
