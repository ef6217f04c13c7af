//go:build cluster

package releases

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	peerHost   = 1 // a peer and node that starts with Debian 12
	workerHost = 2 // a node with Debian 13

	bookworm, trixie = "debian-bookworm", "debian-trixie"
)

// site is a testbed whose hosts see its files at /media/stick.
type site struct{ *testbed.Testbed }

// newSite boots a host of each release, and builds a bundle for each.
func newSite(t *testing.T) site {
	s := site{testbed.New(t, testbed.Spec{Name: "releases", WaitLimit: 5 * time.Minute, Bare: 2, Release: "bookworm,trixie", WithoutRepository: true, FilesAt: "/media/stick"})}
	for _, release := range []string{"bookworm", "trixie"} {
		s.Local(t, `BUNDLE_RELEASES=$1 packaging/build-repo .tripod/deb "$TRIPOD_FILES/bundle-$1"`, release)
	}
	return s
}

// offSite runs a script on this machine, in a temporary directory, with the checkout in $top.
func (s site) offSite(t *testing.T, script string) {
	t.Helper()
	s.Local(t, `export top=$PWD; cd "$1"; exec sh -euc "$2"`, t.TempDir(), strings.ReplaceAll(script, "/media/stick", s.Files))
}

// installed returns NAME_VERSION_ARCHITECTURE for each package on a host.
func (s site) installed(t *testing.T, host int) []string {
	t.Helper()
	return strings.Fields(s.Host(host).Run(t, `dpkg-query -W -f '${Package}_${Version}_${Architecture}\n'`))
}

// offered returns NAME_VERSION_ARCHITECTURE for each package in a host's updated apt lists.
func (s site) offered(t *testing.T, host int) []string {
	t.Helper()
	return strings.Fields(s.Host(host).Run(t, `apt-get update --error-on=any >&2
		/usr/lib/apt/apt-helper cat-file /var/lib/apt/lists/*Packages* | `+packageIDs))
}

// bundled returns NAME_VERSION_ARCHITECTURE for each package that the bundles have for a suite or for all releases.
func (s site) bundled(t *testing.T, suite string) []string {
	t.Helper()
	return strings.Fields(s.Host(peerHost).Run(t, `cat /media/stick/*/Packages /media/stick/*/dists/`+suite+`/main/*/Packages | `+packageIDs))
}

// packageIDs is a filter that prints NAME_VERSION_ARCHITECTURE for each entry of a Packages index.
const packageIDs = `awk '/^[A-Z]/ { f[$1] = $2 } /^Filename:/ { print f["Package:"] "_" f["Version:"] "_" f["Architecture:"] }' | sort -u`
