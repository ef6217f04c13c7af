package cri

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

type versionServer struct {
	runtimeapi.UnimplementedRuntimeServiceServer
}

func (versionServer) Version(context.Context, *runtimeapi.VersionRequest) (*runtimeapi.VersionResponse, error) {
	return &runtimeapi.VersionResponse{}, nil
}

// The client reconnects quickly, however long the runtime was down.
func TestClient_ReconnectsQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 16)
		srv := grpc.NewServer()
		runtimeapi.RegisterRuntimeServiceServer(srv, versionServer{})
		go func() { _ = srv.Serve(l) }()
		defer srv.Stop()
		recoveredAt := time.Now().Add(10 * time.Minute)
		c, err := Dial("/run/x.sock", grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			if time.Now().Before(recoveredAt) {
				return nil, errors.New("connection refused")
			}
			return l.DialContext(ctx)
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close(context.Background())
		for {
			if _, err := c.Version(context.Background(), ""); err == nil {
				break
			}
			time.Sleep(time.Second) // the sync loop's polling interval
		}
		if late := time.Since(recoveredAt); late < 0 || late > 5*time.Second {
			t.Errorf("reconnected %s after the runtime recovered, want within 5s", late)
		}
	})
}
