package node

import (
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
)

func start(t *testing.T, dir string) *manager {
	server, err := clusterdns.New(clusterdns.Config{Addr: netip.MustParseAddr("127.0.0.10"), Domain: "cluster.local", ResolvConf: dir + "/none"})
	if err != nil {
		t.Fatal(err)
	}
	server.Ready()
	m := &manager{server: server, path: dir + "/" + fileName, domain: "cluster.local"}
	m.load()
	return m
}

func TestSettings_SurviveARestartAndReplaceAnUnreadableFile(t *testing.T) {
	dir := t.TempDir()
	for _, unreadable := range []string{"{", `{"format": 2}`} {
		if err := os.WriteFile(dir+"/"+fileName, []byte(unreadable), 0o600); err != nil {
			t.Fatal(err)
		}
		m := start(t, dir)
		if got := m.warnings("a"); len(got) != 1 {
			t.Errorf("%s: got %v, want a warning", unreadable, got)
		}
		for _, settings := range []sitedns.Settings{{Upstreams: []string{"192.0.2.1"}}, {}} {
			if err := m.apply(t.Context(), &settings); err != nil || m.warnings("a") != nil {
				t.Fatalf("got %v, %v, want no problem", err, m.warnings("a"))
			}
			if got := start(t, dir).server.Upstreams(); len(got) != len(settings.Upstreams) {
				t.Errorf("got %v after a restart, want %v", got, settings.Upstreams)
			}
		}
	}
}

func TestCheck_RefusesAServerThatLeadsToAnotherNode(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	other := &dns.Server{PacketConn: conn, Handler: start(t, t.TempDir()).server}
	go func() { _ = other.ActivateAndServe() }()
	got, err := start(t, t.TempDir()).check(t.Context(), sitedns.Settings{Upstreams: []string{conn.LocalAddr().String()}})
	if err != nil || !strings.Contains(got.Refusal, "loop") {
		t.Errorf("got %+v, %v, want the loop refused", got, err)
	}
}
