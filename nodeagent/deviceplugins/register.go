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

// answerTimeout is what a plugin that has just registered has to begin serving.
const answerTimeout = 10 * time.Second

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

// Serve lets plugins register at kubelet.sock until ctx ends, or that fails.
func (p *Plugins) Serve(ctx context.Context) error {
	if err := os.MkdirAll(p.cfg.Dir, 0o750); err != nil {
		return err
	}
	// By the loss of its socket a plugin knows that it has to register again.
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
	api.RegisterRegistrationServer(s, registration{p: p})
	return s.Serve(l)
}

type registration struct {
	api.UnimplementedRegistrationServer
	p *Plugins
}

func (r registration) Register(ctx context.Context, req *api.RegisterRequest) (*api.Empty, error) {
	dir := filepath.Clean(r.p.cfg.Dir)
	socket := filepath.Join(dir, req.Endpoint)
	err := fmt.Errorf("the endpoint %q of the device plugin of %s is no socket in %s", req.Endpoint, req.ResourceName, dir)
	if strings.HasPrefix(socket, dir+"/") {
		err = r.p.Register(ctx, plugins.Plugin{Name: req.ResourceName, Endpoint: socket, Socket: socket, Versions: []string{req.Version}})
	}
	if err != nil {
		r.p.cfg.Log.Warn("device plugin not registered", "resource", req.ResourceName, "err", err)
		return nil, err
	}
	return &api.Empty{}, nil
}

// extended says whether a name is that of an extended resource, of which a quota can speak too.
func extended(name string) bool {
	return strings.Contains(name, "/") && !strings.Contains(name, v1.ResourceDefaultNamespacePrefix) && !strings.HasPrefix(name, v1.DefaultResourceRequestsPrefix) &&
		len(validation.IsQualifiedName(v1.DefaultResourceRequestsPrefix+name)) == 0
}

// Register takes a plugin in, in the place of one that registered from its socket.
func (p *Plugins) Register(ctx context.Context, who plugins.Plugin) error {
	if !slices.Contains(who.Versions, api.Version) {
		return fmt.Errorf("the device plugin of %s speaks %q, and this node %s", who.Name, who.Versions, api.Version)
	}
	if !extended(who.Name) {
		return fmt.Errorf("%q is no name of an extended resource, such as example.com/gpu", who.Name)
	}
	conn, err := plugins.Dial(who.Endpoint)
	if err != nil {
		return err
	}
	c := &plugin{resource: who.Name, socket: who.Socket, conn: conn, api: api.NewDevicePluginClient(conn)}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if c.options, err = c.api.GetDevicePluginOptions(ctx, &api.Empty{}, grpc.WaitForReady(true)); err != nil {
		c.hangUp()
		return fmt.Errorf("failed to get device plugin options of %s at %s: %w", who.Name, who.Endpoint, err)
	}
	p.Unregister(ctx, who)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		c.hangUp()
		return errors.New("noded ends: register with the next one")
	}
	p.connected = append(p.connected, c)
	p.streams.Go(func() { p.follow(c) })
	p.cfg.Log.Info("device plugin registered", "resource", who.Name, "socket", who.Endpoint)
	return nil
}

// Unregister lets go of a plugin whose registration socket has gone.
func (p *Plugins) Unregister(_ context.Context, who plugins.Plugin) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.connected {
		if c.socket == who.Socket && c.resource == who.Name {
			c.hangUp()
		}
	}
}

// Close lets go of all plugins. What is on disk stays as it is, for the next noded.
func (p *Plugins) Close() {
	p.mu.Lock()
	p.closed = true
	for _, c := range p.connected {
		c.hangUp()
	}
	p.mu.Unlock()
	p.streams.Wait()
}

// follow takes a plugin's lists for as long as it sends them. With their end it has left.
func (p *Plugins) follow(c *plugin) {
	stream, err := c.api.ListAndWatch(context.Background(), &api.Empty{})
	for err == nil {
		var list *api.ListAndWatchResponse
		if list, err = stream.Recv(); err == nil {
			p.change(c, func() { c.devices = devices(list) })
		}
	}
	c.hangUp()
	p.change(c, func() {
		p.connected = slices.DeleteFunc(p.connected, func(other *plugin) bool { return other == c })
		p.cfg.Log.Info("device plugin has left", "resource", c.resource, "err", err)
	})
}

func (p *Plugins) change(c *plugin, f func()) {
	p.mu.Lock()
	news := false
	if !p.closed {
		f()
		news = p.settle(c.resource)
	}
	p.mu.Unlock()
	if news {
		p.cfg.Changed()
	}
}

func devices(list *api.ListAndWatchResponse) map[string]device {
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
