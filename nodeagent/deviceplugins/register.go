package deviceplugins

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/tripod-cluster/tripod/nodeagent/placement"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

// connectTimeout is how long a newly registered plugin has to start serving.
const connectTimeout = 10 * time.Second

// RemoveSockets removes the sockets in the plugins' directory, and nothing else.
func RemoveSockets(dir string) error {
	entries, err := os.ReadDir(dir)
	errs := []error{err}
	for _, e := range entries {
		if e.Type()&os.ModeSocket != 0 {
			errs = append(errs, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, os.ErrNotExist) })...)
}

// Serve accepts registrations on kubelet.sock until ctx is done or the server fails.
func (p *Plugins) Serve(ctx context.Context) error {
	if err := os.MkdirAll(p.cfg.Dir, 0o750); err != nil {
		return err
	}
	// Removing a plugin's socket signals it to register again.
	if err := RemoveSockets(p.cfg.Dir); err != nil {
		return err
	}
	l, err := net.Listen("unix", filepath.Join(p.cfg.Dir, filepath.Base(api.KubeletSocket)))
	if err != nil {
		return err
	}
	s := grpc.NewServer(grpc.WaitForHandlers(true))
	defer s.Stop()
	defer context.AfterFunc(ctx, s.Stop)()
	api.RegisterRegistrationServer(s, registrationServer{plugins: p})
	return s.Serve(l)
}

type registrationServer struct {
	api.UnimplementedRegistrationServer
	plugins *Plugins
}

func (r registrationServer) Register(ctx context.Context, req *api.RegisterRequest) (*api.Empty, error) {
	dir := filepath.Clean(r.plugins.cfg.Dir)
	socket := filepath.Join(dir, req.Endpoint)
	err := fmt.Errorf("the endpoint %q of the device plugin of %s is not a socket in %s", req.Endpoint, req.ResourceName, dir)
	if strings.HasPrefix(socket, dir+"/") {
		err = r.plugins.Register(ctx, plugins.Plugin{Name: req.ResourceName, Endpoint: socket, Socket: socket, Versions: []string{req.Version}})
	}
	if err != nil {
		r.plugins.cfg.Log.Warn("device plugin not registered", "resource", req.ResourceName, "err", err)
		return nil, err
	}
	return &api.Empty{}, nil
}

// isExtendedResource reports whether name is an extended resource name that is also valid in a ResourceQuota.
func isExtendedResource(name string) bool {
	return strings.Contains(name, "/") && !strings.Contains(name, v1.ResourceDefaultNamespacePrefix) && !strings.HasPrefix(name, v1.DefaultResourceRequestsPrefix) &&
		len(validation.IsQualifiedName(v1.DefaultResourceRequestsPrefix+name)) == 0
}

// Register connects to a plugin, replacing any earlier registration from the same socket.
func (p *Plugins) Register(ctx context.Context, info plugins.Plugin) error {
	if !slices.Contains(info.Versions, api.Version) {
		return fmt.Errorf("the device plugin of %s supports API versions %q, but this node requires %s", info.Name, info.Versions, api.Version)
	}
	if !isExtendedResource(info.Name) {
		return fmt.Errorf("%q is not an extended resource name, such as example.com/gpu", info.Name)
	}
	conn, err := plugins.Dial(info.Endpoint)
	if err != nil {
		return err
	}
	c := &pluginConnection{resource: info.Name, socket: info.Socket, conn: conn, api: api.NewDevicePluginClient(conn)}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if c.options, err = c.api.GetDevicePluginOptions(ctx, &api.Empty{}, grpc.WaitForReady(true)); err != nil {
		c.disconnect()
		return fmt.Errorf("failed to get device plugin options of %s at %s: %w", info.Name, info.Endpoint, err)
	}
	p.Unregister(ctx, info)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		c.disconnect()
		return errors.New("noded is shutting down: register again after it restarts")
	}
	p.connected = append(p.connected, c)
	p.deviceWatchers.Go(func() { p.watchDevices(c) })
	p.cfg.Log.Info("device plugin registered", "resource", info.Name, "socket", info.Endpoint)
	return nil
}

// Unregister disconnects a plugin whose registration socket was removed.
func (p *Plugins) Unregister(_ context.Context, info plugins.Plugin) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.connected {
		if c.socket == info.Socket && c.resource == info.Name {
			c.disconnect()
		}
	}
}

// Close disconnects all plugins. It leaves the state file for the next start.
func (p *Plugins) Close() {
	p.mu.Lock()
	p.closed = true
	for _, c := range p.connected {
		c.disconnect()
	}
	p.mu.Unlock()
	p.deviceWatchers.Wait()
}

// watchDevices receives a plugin's device lists. The plugin counts as disconnected when the stream ends.
func (p *Plugins) watchDevices(c *pluginConnection) {
	stream, err := c.api.ListAndWatch(context.Background(), &api.Empty{})
	for err == nil {
		var list *api.ListAndWatchResponse
		if list, err = stream.Recv(); err == nil {
			p.updatePluginState(c, func() { c.devices = devicesByID(list) })
		}
	}
	c.disconnect()
	p.updatePluginState(c, func() {
		p.connected = slices.DeleteFunc(p.connected, func(other *pluginConnection) bool { return other == c })
		p.cfg.Log.Info("device plugin disconnected", "resource", c.resource, "err", err)
	})
}

func (p *Plugins) updatePluginState(c *pluginConnection, f func()) {
	p.mu.Lock()
	changed := false
	if !p.closed {
		f()
		changed = p.selectActivePlugin(c.resource)
	}
	p.mu.Unlock()
	if changed {
		p.cfg.Changed()
	}
}

func devicesByID(list *api.ListAndWatchResponse) map[string]device {
	out := map[string]device{}
	for _, d := range list.Devices {
		var nodes placement.Nodes
		for _, n := range d.GetTopology().GetNodes() {
			nodes |= placement.NodesOf(int(n.ID))
		}
		out[d.ID] = device{Healthy: d.Health == api.Healthy, Nodes: nodes}
	}
	return out
}
