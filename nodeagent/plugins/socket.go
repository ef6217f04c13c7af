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
	askTimeout  = 10 * time.Second // who it is; a driver that just started may be slow
	tellTimeout = 5 * time.Second  // how its registration went
)

// socket is one at which a plugin registers.
type socket struct {
	r    *Registry
	path string
	id   identity // of the one seen last; for Run's goroutine alone

	// seen says that there is a new one under the name. It is closed when there is none.
	seen chan struct{}
	done chan struct{} // closed when it is followed no more
}

func identify(info os.FileInfo) identity {
	id := identity{made: info.ModTime()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		id.inode = st.Ino
	}
	return id
}

// follow registers what answers at the socket, each time that it is made anew, until
// it has gone.
func (s *socket) follow(ctx context.Context) {
	var have *Plugin
	var again <-chan time.Time
	pause := firstPause
	for {
		select {
		case <-ctx.Done():
			return // whoever is registered stays so for the next process
		case _, there := <-s.seen:
			if !there {
				if have != nil {
					s.r.log.Info("plugin has gone", "plugin", have.String())
					s.r.handlers[have.Type].Unregister(ctx, *have)
				}
				return
			}
			pause = firstPause
		case <-again:
		}
		again = nil
		now, err := s.register(ctx)
		if now != nil {
			if have != nil && (have.Type != now.Type || have.Name != now.Name) {
				s.r.handlers[have.Type].Unregister(ctx, *have)
			}
			have = now
		}
		if err == nil {
			pause = firstPause
			s.r.log.Info("plugin registered", "plugin", now.String())
			continue
		}
		if ctx.Err() == nil {
			s.r.log.Warn("plugin not registered, will try again", "socket", s.path, "after", pause, "err", err)
		}
		again = time.After(pause)
		pause = min(2*pause, mostPause)
	}
}

// register asks who is there, hands it to who takes such plugins, and tells it how that
// went. What it returns is registered, also when telling that failed.
func (s *socket) register(ctx context.Context) (*Plugin, error) {
	conn, err := Dial(s.path)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	c := registration.NewRegistrationClient(conn)
	asked, cancel := context.WithTimeout(ctx, askTimeout)
	info, err := c.GetInfo(asked, &registration.InfoRequest{})
	cancel()
	if err != nil {
		return nil, fmt.Errorf("ask who is there: %w", err)
	}
	p := &Plugin{Type: info.Type, Name: info.Name, Endpoint: info.Endpoint, Versions: info.SupportedVersions, Socket: s.path}
	if p.Endpoint == "" {
		p.Endpoint = s.path
	}
	h := s.r.handlers[p.Type]
	if h == nil {
		err = fmt.Errorf("plugins of type %q are not for this node", p.Type)
	} else {
		err = h.Register(ctx, *p)
	}
	status := &registration.RegistrationStatus{PluginRegistered: err == nil}
	if err != nil {
		p, status.Error = nil, err.Error()
	}
	told, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	if _, terr := c.NotifyRegistrationStatus(told, status); terr != nil {
		err = errors.Join(err, fmt.Errorf("tell it how its registration went: %w", terr))
	}
	return p, err
}

// Dial makes a connection to a plugin's socket, which is used when the first call needs
// it. After the plugin's death it is there again within a second of the plugin.
func Dial(path string, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("passthrough:///"+path, append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithAuthority("localhost"), // some servers refuse a path there
		grpc.WithConnectParams(reconnect),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		})}, more...)...)
	if err != nil {
		return nil, fmt.Errorf("plugin at %s: %w", path, err)
	}
	return conn, nil
}
