package plugins

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

type fakePlugin struct {
	registration.UnimplementedRegistrationServer
}

func (fakePlugin) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: "T", Name: "p"}, nil
}

func (fakePlugin) NotifyRegistrationStatus(context.Context, *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil
}

// slowHandler reports its calls on a channel and delays Unregister.
type slowHandler chan string

func (s slowHandler) Register(context.Context, Plugin) error { s <- "registered"; return nil }

func (s slowHandler) Unregister(context.Context, Plugin) {
	s <- "unregistering"
	time.Sleep(200 * time.Millisecond)
	s <- "unregistered"
}

func TestRegistry_QuickPluginRestart(t *testing.T) {
	dir, h := t.TempDir(), make(slowHandler, 10)
	serve := func() *grpc.Server {
		l, err := net.Listen("unix", filepath.Join(dir, "s"))
		if err != nil {
			t.Fatal(err)
		}
		s := grpc.NewServer()
		registration.RegisterRegistrationServer(s, fakePlugin{})
		go func() { _ = s.Serve(l) }()
		return s
	}
	next := func(want string) {
		t.Helper()
		select {
		case got := <-h:
			if got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("timed out waiting for %s", want)
		}
	}
	r := New(dir, nil, slog.New(slog.DiscardHandler))
	r.Handle("T", h)
	first, done := serve(), make(chan struct{})
	go func() { defer close(done); r.Run(t.Context()) }()
	next("registered")
	first.Stop()
	next("unregistering")
	second := serve()
	t.Cleanup(func() { <-done; second.Stop() })
	next("unregistered")
	next("registered")
}
