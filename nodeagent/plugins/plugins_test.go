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

type plugin struct {
	registration.UnimplementedRegistrationServer
}

func (plugin) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: "T", Name: "p"}, nil
}

func (plugin) NotifyRegistrationStatus(context.Context, *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil
}

// slow is a handler that takes its time to forget.
type slow chan string

func (s slow) Register(context.Context, Plugin) error { s <- "registered"; return nil }

func (s slow) Unregister(context.Context, Plugin) {
	s <- "leaves"
	time.Sleep(200 * time.Millisecond)
	s <- "left"
}

func TestAPluginThatIsBackAtOnceStaysRegistered(t *testing.T) {
	dir, h := t.TempDir(), make(slow, 10)
	serve := func() *grpc.Server {
		l, err := net.Listen("unix", filepath.Join(dir, "s"))
		if err != nil {
			t.Fatal(err)
		}
		s := grpc.NewServer()
		registration.RegisterRegistrationServer(s, plugin{})
		go func() { _ = s.Serve(l) }()
		return s
	}
	next := func(want string) {
		t.Helper()
		select {
		case got := <-h:
			if got != want {
				t.Fatalf("%s, want %s", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("not %s", want)
		}
	}
	r := New(dir, nil, slog.New(slog.DiscardHandler))
	r.Handle("T", h)
	first, done := serve(), make(chan struct{})
	go func() { defer close(done); r.Run(t.Context()) }()
	next("registered")
	first.Stop()
	next("leaves")
	second := serve()
	t.Cleanup(func() { <-done; second.Stop() })
	next("left")
	next("registered")
}
