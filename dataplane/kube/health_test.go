package kube

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane"
)

type healthySink struct{ Sink }

func (healthySink) Healthy() error { return nil }

func TestHealthCheckNodePort_AnswersOnlyAtNodePortAddresses(t *testing.T) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := free.Addr().(*net.TCPAddr).AddrPort().Port()
	_ = free.Close()
	h := newHealthServers(healthySink{}, slog.New(slog.DiscardHandler))
	h.ranges = func() []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix("127.0.0.2/32")} }
	defer h.close()
	h.update("default/web", []*dataplane.Service{{HealthCheckNodePort: port}})
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for addr, want := range map[string]bool{"127.0.0.1": false, "127.0.0.2": true} {
		resp, err := client.Get(fmt.Sprintf("http://%s:%d/", addr, port))
		if err == nil {
			_ = resp.Body.Close()
		}
		if got := err == nil; got != want {
			t.Errorf("%s answers: got %v (%v), want %v", addr, got, err, want)
		}
	}
}
