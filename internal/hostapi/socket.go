package hostapi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Socket is the Target for a daemon on this host. It keeps no connection open between requests.
type Socket struct {
	Path string
	// Daemon names the server in errors.
	Daemon string
	// NotRunning, if set, is the error when nothing listens on the socket.
	NotRunning error
	// Timeout, if set, bounds each request with its response.
	Timeout time.Duration
}

// HTTP returns a client that sends every request to the socket, regardless of the URL's host.
func (s Socket) HTTP() *http.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", s.Path)
	}
	return &http.Client{Timeout: s.Timeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

// Send implements Target.
func (s Socket) Send(_ Spec, r *http.Request) (*http.Response, error) {
	r.URL.Scheme, r.URL.Host = "http", "localhost"
	response, err := s.HTTP().Do(r)
	switch {
	case err == nil:
		return response, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("open %s: %w: run this as root", s.Path, fs.ErrPermission)
	case s.NotRunning != nil && (errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED)):
		return nil, s.NotRunning
	}
	return nil, fmt.Errorf("ask %s: %w", s.Daemon, err)
}

// ListenSocket replaces the Unix socket at path with one that only root and this process's user can open. It creates a
// missing directory with dirMode.
func ListenSocket(path string, dirMode fs.FileMode) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), dirMode); err != nil {
		return nil, fmt.Errorf("create the directory of %s: %w", path, err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the socket of an earlier run: %w", err)
	}
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

// Serve serves requests until ctx ends, and then returns nil.
func Serve(ctx context.Context, listener net.Listener, handler http.Handler) error {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve %s: %w", listener.Addr(), err)
	}
	return nil
}
