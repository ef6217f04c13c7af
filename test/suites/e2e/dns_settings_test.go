//go:build cluster

package e2e

import (
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// startSiteDNS runs the distribution's dnsmasq on host 2, and returns its address. It forwards loop.test to cluster DNS.
func startSiteDNS(t *testing.T) string {
	t.Cleanup(func() { _, _ = tryIn(2, "systemctl stop site-dns || true; rm -rf /var/tmp/site-dns") })
	unpack := exec.CommandContext(t.Context(), "sh", "-ec", `"$0" in 2 cat /var/lib/dpkg/status >"$1/status"
		export FETCH_RELEASE=$("$0" in 2 sed -n s/^VERSION_CODENAME=//p /etc/os-release)
		"$(dirname "$0")/../../packaging/fetch-debs" "$1/status" "$1" dnsmasq-base
		for deb in "$1"/*.deb; do dpkg-deb -x "$deb" "$1/site-dns"; done
		tar -c -C "$1" site-dns | "$0" in 2 tar -x -C /var/tmp`, fleet.Script(), t.TempDir())
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("unpack dnsmasq: %v: %s", err, out)
	}
	in(t, 2, `systemd-run --collect -u site-dns -p Type=forking -E LD_LIBRARY_PATH=/var/tmp/site-dns/usr/lib/$(uname -m)-linux-gnu \
		/var/tmp/site-dns/usr/sbin/dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --port=5300 --bind-interfaces --listen-address=`+cluster.Addr(2)+` \
		--local-ttl=300 --host-record=db.corp.local,198.51.100.7 --host-record=www.site.test,198.51.100.8 --server=/loop.test/10.96.0.10 ||
		{ journalctl -n 20 -u site-dns; exit 1; }`)
	return net.JoinHostPort(cluster.Addr(2), "5300")
}

// The test has the cluster to itself, because it changes how all outside names resolve.
func TestDNSSettings_ReachEveryNode(t *testing.T) {
	whole(t)
	server := startSiteDNS(t)
	t.Cleanup(func() {
		for _, removal := range []string{"upstream remove", "stub remove corp.local", "stub remove 198.in-addr.arpa", "stub remove loop.test", "host remove db.corp.local"} {
			_, _ = tryIn(1, "controld dns "+removal)
		}
	})
	for _, step := range []struct{ change, lookup, want string }{
		{"stub set corp.local " + server, "db.corp.local", "198.51.100.7"},
		{"stub set 198.in-addr.arpa " + server, "-x 198.51.100.7", "db.corp.local."},
		{"host set db.corp.local 198.51.100.9", "db.corp.local", "198.51.100.9"},
		{"upstream set " + server, "www.site.test", "198.51.100.8"},
		{"upstream remove", "www.site.test", ""},
	} {
		out := in(t, 1, "controld dns "+step.change+" 2>&1")
		for host := 1; host <= hosts; host++ {
			if got := strings.TrimSpace(in(t, host, "dig +short @10.96.0.10 "+step.lookup)); got != step.want {
				t.Fatalf("host %d after %q, which printed %q: got %q, want %q", host, step.change, out, got, step.want)
			}
		}
	}
	for domain, want := range map[string]string{"loop.test": "is a loop", "svc.cluster.local": "cluster domain"} {
		if got := in(t, 1, "! controld dns stub set "+domain+" "+server+" 2>&1"); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want a refusal with %q", domain, got, want)
		}
	}
	in(t, 2, "systemctl stop site-dns")
	eventually(t, time.Minute, "noded status names the stub domain whose server has stopped", func() error {
		_, err := tryIn(3, "dig @10.96.0.10 other.corp.local; (noded status 2>&1 || true) | grep 'names in corp.local'")
		return err
	})
}
