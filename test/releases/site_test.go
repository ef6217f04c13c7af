//go:build cluster

package releases

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/fleet"
)

const (
	peerHost   = 1 // a peer and node that starts with Debian 12
	workerHost = 2 // a node with Debian 13

	bookworm, trixie = "debian-bookworm", "debian-trixie"

	hostEnvironment = "export KUBECONFIG=/etc/controld/admin.kubeconfig DEBIAN_FRONTEND=noninteractive\n"
)

// site is the fleet that the script run has booted.
type site struct {
	fleet.Fleet
	stick string // the directory that the hosts see, read-only, at /media/stick
}

func newSite(t *testing.T) site {
	s := site{fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}, os.Getenv("TRIPOD_STICK")}
	if s.stick == "" {
		t.Fatal("this test needs its own fleet: run `make releases-test`")
	}
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// onHost runs a script on a host and returns its standard output.
func (s site) onHost(t *testing.T, host int, script string) string {
	t.Helper()
	out, err := s.Sh(t.Context(), host, hostEnvironment+script)
	must(t, err)
	return strings.TrimSpace(out)
}

// await repeats a script on a host until it succeeds.
func (s site) await(t *testing.T, host int, script string) {
	t.Helper()
	poll.UntilNoError(t, 5*time.Minute, script, func() error {
		_, err := s.Sh(t.Context(), host, hostEnvironment+script)
		return err
	}, poll.Every(time.Second))
}

// offSite runs a script on this machine, in a temporary directory, with the checkout in $top.
func (s site) offSite(t *testing.T, script string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), "sh", "-euc", strings.ReplaceAll(script, "/media/stick", s.stick))
	c.Dir, c.Env = t.TempDir(), append(os.Environ(), "top="+fleet.Top())
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// installed returns NAME_VERSION_ARCHITECTURE for each package on a host.
func (s site) installed(t *testing.T, host int) []string {
	t.Helper()
	return strings.Fields(s.onHost(t, host, `dpkg-query -W -f '${Package}_${Version}_${Architecture}\n'`))
}

// offered returns NAME_VERSION_ARCHITECTURE for each package in a host's updated apt lists.
func (s site) offered(t *testing.T, host int) []string {
	t.Helper()
	return strings.Fields(s.onHost(t, host, `apt-get update --error-on=any >&2
		/usr/lib/apt/apt-helper cat-file /var/lib/apt/lists/*Packages* | `+packageIDs))
}

// bundled returns NAME_VERSION_ARCHITECTURE for each package that the bundles have for a suite or for all releases.
func (s site) bundled(t *testing.T, suite string) []string {
	t.Helper()
	return strings.Fields(s.onHost(t, peerHost, `cat /media/stick/*/Packages /media/stick/*/dists/`+suite+`/main/*/Packages | `+packageIDs))
}

// packageIDs is a filter that prints NAME_VERSION_ARCHITECTURE for each entry of a Packages index.
const packageIDs = `awk '/^[A-Z]/ { f[$1] = $2 } /^Filename:/ { print f["Package:"] "_" f["Version:"] "_" f["Architecture:"] }' | sort -u`
