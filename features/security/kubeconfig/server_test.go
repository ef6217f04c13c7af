package kubeconfig

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestUseServer(t *testing.T) {
	now := time.Now()
	base, all := newPeer(t, now)
	all[0].Bundle.APINames = []string{"2001:db8::1", "api.example.com"}
	_, adoptErr := base.pki.Adopt(all, now)
	_, err := pki.EnsureHost(base.pki, pki.Host{Name: "a", ID: "a", ServiceIP: net.IPv4(10, 96, 0, 1)}, now)
	if err := errors.Join(adoptErr, err); err != nil {
		t.Fatal(err)
	}
	for server, want := range map[string]string{
		"":                         "server: https://192.0.2.10:6443",
		"api.example.com":          "server: https://api.example.com:6443",
		"api.example.com:8443":     "server: https://api.example.com:8443",
		"https://api.example.com/": "server: https://api.example.com:443",
		"2001:db8::1":              "server: https://[2001:db8::1]:6443",
		"other.example.com":        "names add other.example.com",
		"http://api.example.com":   "not a valid server",
		"api.example.com:70000":    "not a valid server",
		"api.example.com/path":     "not a valid server",
	} {
		p := *base
		var got []byte
		if err := p.UseServer(server); err != nil {
			got = []byte(err.Error())
		} else if got, err = p.New("ann", nil, time.Hour, now); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("%q: got %.300s, want %q", server, got, want)
		}
	}
}
