// Package plugintest is a device plugin for tests, on a real socket.
package plugintest

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

// Resource is the extended resource that a Plugin provides.
const Resource = "example.com/gpu"

// Plugin is a fake device plugin. Its preferred allocation is the last available devices.
type Plugin struct {
	api.UnimplementedDevicePluginServer
	registration.UnimplementedRegistrationServer
	Socket string
	Stop   func()

	options           *api.DevicePluginOptions
	deviceListUpdates chan []string

	mu      sync.Mutex
	calls   []string
	callErr error
}

// Dir returns a temporary directory whose path is short enough for unix sockets.
func Dir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "dp")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Start serves a plugin on socket. optionalCalls enables GetPreferredAllocation and PreStartContainer.
func Start(t *testing.T, socket string, optionalCalls bool, devices ...string) *Plugin {
	t.Helper()
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	p := &Plugin{Socket: socket, Stop: s.Stop, deviceListUpdates: make(chan []string, 10), options: &api.DevicePluginOptions{PreStartRequired: optionalCalls, GetPreferredAllocationAvailable: optionalCalls}}
	api.RegisterDevicePluginServer(s, p)
	registration.RegisterRegistrationServer(s, p)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	p.List(devices...)
	return p
}

// Register waits for kubelet.sock in dir and sends the registration request.
func Register(ctx context.Context, dir string, req *api.RegisterRequest) error {
	conn, err := plugins.Dial(filepath.Join(dir, "kubelet.sock"))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err = api.NewRegistrationClient(conn).Register(ctx, req, grpc.WaitForReady(true))
	return err
}

// Info returns the plugin's registration information.
func (p *Plugin) Info() plugins.Plugin {
	return plugins.Plugin{Type: registration.DevicePlugin, Name: Resource, Endpoint: p.Socket, Socket: p.Socket, Versions: []string{api.Version}}
}

// List sends a list of devices, all on NUMA node 0. One that ends in ! is unhealthy.
func (p *Plugin) List(devices ...string) { p.deviceListUpdates <- devices }

// Fail sets the error that Allocate and PreStartContainer return. nil makes them succeed again.
func (p *Plugin) Fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callErr = err
}

// Calls returns and clears the recorded Allocate and PreStartContainer calls.
func (p *Plugin) Calls() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := strings.Join(p.calls, ", ")
	p.calls = nil
	return out
}

func (p *Plugin) recordCall(what string, ids []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = append(p.calls, fmt.Sprint(what, ids))
	return p.callErr
}

func (p *Plugin) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	info := p.Info()
	return &registration.PluginInfo{Type: info.Type, Name: info.Name, SupportedVersions: info.Versions}, nil
}

func (p *Plugin) NotifyRegistrationStatus(context.Context, *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil
}

func (p *Plugin) GetDevicePluginOptions(context.Context, *api.Empty) (*api.DevicePluginOptions, error) {
	return p.options, nil
}

func (p *Plugin) ListAndWatch(_ *api.Empty, s grpc.ServerStreamingServer[api.ListAndWatchResponse]) error {
	for {
		select {
		case <-s.Context().Done():
			return nil
		case ids := <-p.deviceListUpdates:
			list := &api.ListAndWatchResponse{}
			for _, id := range ids {
				d := &api.Device{ID: strings.TrimSuffix(id, "!"), Health: api.Healthy, Topology: &api.TopologyInfo{Nodes: []*api.NUMANode{{ID: 0}}}}
				if d.ID != id {
					d.Health = api.Unhealthy
				}
				list.Devices = append(list.Devices, d)
			}
			if err := s.Send(list); err != nil {
				return err
			}
		}
	}
}

func (p *Plugin) GetPreferredAllocation(_ context.Context, r *api.PreferredAllocationRequest) (*api.PreferredAllocationResponse, error) {
	c := r.ContainerRequests[0]
	return &api.PreferredAllocationResponse{ContainerResponses: []*api.ContainerPreferredAllocationResponse{
		{DeviceIDs: c.AvailableDeviceIDs[len(c.AvailableDeviceIDs)-int(c.AllocationSize):]}}}, nil
}

func (p *Plugin) Allocate(_ context.Context, r *api.AllocateRequest) (*api.AllocateResponse, error) {
	ids := r.ContainerRequests[0].DevicesIds
	out := &api.ContainerAllocateResponse{Envs: map[string]string{"GPUS": strings.Join(ids, ",")}, Annotations: map[string]string{"gpus": "yes"}}
	for _, id := range ids {
		out.Devices = append(out.Devices, &api.DeviceSpec{HostPath: "/dev/" + id, ContainerPath: "/dev/gpu-" + id, Permissions: "rw"})
		out.Mounts = append(out.Mounts, &api.Mount{HostPath: "/opt/gpu", ContainerPath: "/lib/gpu", ReadOnly: true})
		out.CdiDevices = append(out.CdiDevices, &api.CDIDevice{Name: Resource + "=" + id})
	}
	return &api.AllocateResponse{ContainerResponses: []*api.ContainerAllocateResponse{out}}, p.recordCall("allocate", ids)
}

func (p *Plugin) PreStartContainer(_ context.Context, r *api.PreStartContainerRequest) (*api.PreStartContainerResponse, error) {
	return &api.PreStartContainerResponse{}, p.recordCall("prestart", r.DevicesIds)
}

// Eventually waits until got returns want.
func Eventually[T comparable](t *testing.T, want T, got func() T) {
	t.Helper()
	poll.UntilEqual(t, time.Minute, "wait for the expected value", want, got)
}
