package plugins

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

const (
	getInfoTimeout = 10 * time.Second // for GetInfo; a driver that has just started may be slow
	notifyTimeout  = 5 * time.Second  // for NotifyRegistrationStatus
)

// socketWorker handles the registrations on one socket path.
type socketWorker struct {
	registry *Registry
	path     string
	id       socketID // the socket last seen at path; only Run's goroutine accesses it

	// socketCreated signals a new socket at path. It is closed when the socket is deleted.
	socketCreated chan struct{}
	done          chan struct{} // closed when the worker has stopped
}

func socketIDOf(info os.FileInfo) socketID {
	id := socketID{modTime: info.ModTime()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		id.inode = st.Ino
	}
	return id
}

// run registers the plugin each time the socket is created, and unregisters it when the socket is deleted.
func (s *socketWorker) run(ctx context.Context) {
	var registered *Plugin
	var retry <-chan time.Time
	pause := initialBackoff
	for {
		select {
		case <-ctx.Done():
			return // the plugin stays registered for the next process
		case _, exists := <-s.socketCreated:
			if !exists {
				if registered != nil {
					s.registry.log.Info("plugin socket removed; unregistering the plugin", "plugin", registered.String())
					s.registry.handlersByPluginType[registered.Type].Unregister(ctx, *registered)
				}
				return
			}
			pause = initialBackoff
		case <-retry:
		}
		retry = nil
		plugin, err := s.register(ctx)
		if plugin != nil {
			if registered != nil && (registered.Type != plugin.Type || registered.Name != plugin.Name) {
				s.registry.handlersByPluginType[registered.Type].Unregister(ctx, *registered)
			}
			registered = plugin
		}
		if err == nil {
			pause = initialBackoff
			s.registry.log.Info("plugin registered", "plugin", plugin.String())
			continue
		}
		if ctx.Err() == nil {
			s.registry.log.Warn("cannot register a plugin; will retry", "socket", s.path, "after", pause, "err", err)
		}
		retry = time.After(pause)
		pause = min(2*pause, maxBackoff)
	}
}

// register calls GetInfo, passes the plugin to its handler and reports the result to the plugin. A non-nil Plugin is
// registered even if reporting the result failed.
func (s *socketWorker) register(ctx context.Context) (*Plugin, error) {
	conn, err := Dial(s.path)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	c := registration.NewRegistrationClient(conn)
	infoCtx, cancel := context.WithTimeout(ctx, getInfoTimeout)
	info, err := c.GetInfo(infoCtx, &registration.InfoRequest{})
	cancel()
	if err != nil {
		return nil, fmt.Errorf("get the plugin's info: %w", err)
	}
	p := &Plugin{Type: info.Type, Name: info.Name, Endpoint: info.Endpoint, Versions: info.SupportedVersions, Socket: s.path}
	if p.Endpoint == "" {
		p.Endpoint = s.path
	}
	h := s.registry.handlersByPluginType[p.Type]
	if h == nil {
		err = fmt.Errorf("plugin type %q is not supported by this node", p.Type)
	} else {
		err = h.Register(ctx, *p)
	}
	status := &registration.RegistrationStatus{PluginRegistered: err == nil}
	if err != nil {
		p, status.Error = nil, err.Error()
	}
	notifyCtx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	if _, terr := c.NotifyRegistrationStatus(notifyCtx, status); terr != nil {
		err = errors.Join(err, fmt.Errorf("notify the plugin of its registration status: %w", terr))
	}
	return p, err
}

// Dial returns a client connection that connects to a plugin's socket on first use. It reconnects within a second of a
// plugin restart.
func Dial(path string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("passthrough:///"+path, append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithAuthority("localhost"), // some servers reject a path as the authority
		grpc.WithConnectParams(reconnectParams),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		})}, options...)...)
	if err != nil {
		return nil, fmt.Errorf("plugin at %s: %w", path, err)
	}
	return conn, nil
}
