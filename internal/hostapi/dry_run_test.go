package hostapi

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"
)

func TestDryRun_ReachesOnlyHandlersThatDeclareIt(t *testing.T) {
	for _, c := range []struct {
		declared bool
		listener Listener
		want     error
	}{{true, AdminSocket, nil}, {false, AdminSocket, ErrUnsupported}, {true, PeerAPI, ErrUnsupported}} {
		route := Route[None, bool]{Spec{Method: "POST", Path: "/change", Listener: c.listener, DryRun: c.declared, MaxResponseBytes: 100}}
		handler := Handle(route, func(ctx context.Context, _ None) (bool, error) { return IsDryRun(ctx), nil })
		server := httptest.NewServer(NewMux(c.listener, []Handler{handler}))
		defer server.Close()
		target := Endpoint{Client: server.Client(), URL: server.URL}
		if dry, err := Call(WithDryRun(t.Context()), target, route, None{}); !errors.Is(err, c.want) || dry != (err == nil) {
			t.Errorf("got dry run %t and %v, want %+v", dry, err, c)
		}
		if dry, err := Call(t.Context(), target, route, None{}); dry || err != nil {
			t.Errorf("%+v: got dry run %t and %v, want an ordinary call", c, dry, err)
		}
	}
}
