//go:build cluster

package releases

import (
	"slices"
	"strings"
	"testing"
)

var initialSuites = map[int]string{peerHost: bookworm, workerHost: trixie}

// Each step needs the ones before it.
func TestMixedCluster(t *testing.T) {
	s := newSite(t)
	passed := t.Run("Install", s.install) && t.Run("SystemUpgrade", s.systemUpgrade)
	if passed && !testing.Short() {
		t.Run("ReleaseUpgrade", s.releaseUpgrade)
	}
}

// install sets up the Debian 12 host from its bundle, and the Debian 13 host from the supply.
func (s site) install(t *testing.T) {
	for host := range initialSuites {
		s.Host(host).Run(t, "echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/test")
	}
	s.Host(peerHost).Run(t, `/media/stick/bundle-bookworm/setup
		apt-get install -y controld noded kubectl
		controld init --vip `+s.Fleet.VIP()+` >/dev/null
		controld supply add /media/stick/bundle-bookworm`)
	setup := "exec 2>&1\n" + s.Host(peerHost).Run(t, "controld token --role node -o apt")

	const warning = "no system packages for " + trixie
	if out := s.Host(workerHost).Run(t, setup); !strings.Contains(out, warning) {
		t.Errorf("without the host's suite: got %q, want %q", out, warning)
	}
	if got := strings.Join(s.offered(t, workerHost), " "); strings.Contains(got, "containerd_") || !strings.Contains(got, "noded_") {
		t.Errorf("without the host's suite: got %s, want only Tripod's packages", got)
	}
	s.Host(peerHost).Run(t, "controld supply add /media/stick/bundle-trixie")
	if out := s.Host(workerHost).Run(t, setup); strings.Contains(out, warning) {
		t.Errorf("with the host's suite: got %q, want no warning", out)
	}
	s.Host(workerHost).Run(t, "apt-get install -y noded")
	for host := range initialSuites {
		s.Host(host).JoinNode(t, s.Host(peerHost))
	}
	if out := s.Host(peerHost).Run(t, "controld supply"); !strings.Contains(out, "Only for "+bookworm) || !strings.Contains(out, "Only for "+trixie) {
		t.Errorf("got\n%s\nwant a heading for each suite", out)
	}
}

// buildUpdates makes three packages and a bundle that updates them. Each suite has the higher version of one package,
// and the third has the same version in both. Every package installs a file with the name of its suite.
const buildUpdates = `umask 022
build() {
  rm -rf root; mkdir -p root/DEBIAN root/usr/share/probes "$1"
  echo "$1" >"root/usr/share/probes/$2"
  printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n' "$2" "$3" >root/DEBIAN/control
  dpkg-deb --build root "$1"
}
for name in probe-a probe-b probe-c; do build /media/stick/initial $name 1; done
build debian-bookworm probe-a 3; build debian-trixie probe-a 2
build debian-bookworm probe-b 2; build debian-trixie probe-b 3
build debian-bookworm probe-c 2; build debian-trixie probe-c 2
"$top/.tripod/bin/tripod-pack" bundle --key "$("$top/packaging/signing-key")" -o /media/stick/updates \
  --suite debian-bookworm=debian-bookworm --suite debian-trixie=debian-trixie`

func (s site) systemUpgrade(t *testing.T) {
	s.offSite(t, buildUpdates)
	if _, err := s.Host(peerHost).Try("controld supply add --unsigned /media/stick/initial"); err == nil || !strings.Contains(err.Error(), "the hosts run Debian") {
		t.Errorf("packages of an unknown release: got %v, want --suite required", err)
	}
	before := map[int][]string{}
	for host := range initialSuites {
		s.Host(host).Run(t, "dpkg --install /media/stick/initial/*.deb")
		before[host] = s.installed(t, host)
	}
	t.Log(s.Host(peerHost).Run(t, "controld supply add /media/stick/updates; controld upgrade --system --no-reboot"))
	for host, suite := range initialSuites {
		if got := s.Host(host).Run(t, "sort -u /usr/share/probes/*"); got != suite {
			t.Errorf("host %d: got updates from %q, want all from %s", host, got, suite)
		}
		own := s.bundled(t, suite)
		if got := s.offered(t, host); !slices.Equal(got, own) {
			t.Errorf("host %d is offered %v, want %v", host, got, own)
		}
		for _, id := range s.installed(t, host) {
			if !slices.Contains(before[host], id) && !slices.Contains(own, id) {
				t.Errorf("host %d got %s, which is not in %s", host, id, suite)
			}
		}
	}
}
