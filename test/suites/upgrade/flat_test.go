//go:build cluster

package upgrade

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// flatBundleScript follows the packaging/build-repo of a release, with that release's tripod-pack and setup.
const flatBundleScript = `
release=$1 packages=$2 tools=$3
key=$(packaging/signing-key)
dpkg-deb -x "$packages"/tripod-pack_*.deb "$tools"
git archive "$release:packaging" setup | tar -x -C "$tools"
FETCH_RELEASE=bookworm packaging/fetch-debs none "$tools/debs" "$packages"/*.deb nfs-common
"$tools/usr/bin/tripod-pack" bundle --key "$key" --sbom -o "$TRIPOD_FILES/old" "$packages"/*.deb "$tools"/debs/*.deb \
  .tripod/images/{pause,web}.tar .tripod/tripod-archive-keyring.gpg "$tools/setup"`

const (
	// packageVersions is a filter that turns apt indexes into NAME=VERSION lines.
	packageVersions = `awk '/^Package: / { name = $2 } /^Version: / { print name "=" $2 }'`

	// allowedScript prints the packages that may be offered to the hosts of a Debian release.
	allowedScript = `
codename=$1 packages=$2
index() { tar -xOf "$TRIPOD_FILES/new.tar" --wildcards --no-wildcards-match-slash "*/$1"; }
{
  index Packages
  index "dists/debian-$codename/main/binary-$(dpkg --print-architecture)/Packages"
  for deb in "$packages"/*.deb; do dpkg-deb -f "$deb"; done
  [ "$codename" != bookworm ] || cat "$TRIPOD_FILES/old/Packages"
} | ` + packageVersions

	// offeredScript prints what a host's apt sources offer. It uses its own lists, to leave those of the upgrade alone.
	offeredScript = `
lists=$(mktemp -d); trap "rm -r $lists" EXIT; chmod 755 $lists
apt-get -qq -o Dir::State::lists=$lists -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= update
/usr/lib/apt/apt-helper cat-file $lists/*_Packages* | ` + packageVersions

	aptInstall     = "apt-get install -y -qq -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-unsafe-io "
	addNewBundle   = "controld supply add /srv/files/new.tar"
	listContainers = "kubectl get pods -o 'jsonpath={..containerStatuses[*].containerID}'"
	supplySources  = "/etc/apt/sources.list.d/tripod-supply.sources"
)

// flatSite has two peers with Debian 12, of which the second is a node.
type flatSite struct {
	*testbed.Testbed
	oldVersion, newVersion string
	allowed                map[string][]string // NAME=VERSION, by Debian release
	containers             string
}

// TestUpgrade_FromFlatBundle installs a release from a flat bundle, as that release built it. The cluster then upgrades
// itself to this tree, rolls back and upgrades again under writes, gets a Debian 13 node, and restores a snapshot.
func TestUpgrade_FromFlatBundle(t *testing.T) {
	requireHistory(t)
	s := installFlatSite(t)
	first := s.Host(1)
	stopMonitors := s.startMonitors(t)
	writer := startWriter(t, []*rest.Config{first.RESTConfig(t), s.Host(2).RESTConfig(t)})
	for _, step := range []struct{ script, version, kubectlPackage string }{
		{"controld snapshot save /root/old.db; " + addNewBundle, s.oldVersion, "kubectl"},
		// The release skips the bundle's suites, so the bundle is added again.
		{"controld upgrade; " + addNewBundle, s.newVersion, "tripod-kubectl"},
		{"controld upgrade back", s.oldVersion, "kubectl"},
		{"controld upgrade; " + addNewBundle, s.newVersion, "tripod-kubectl"},
	} {
		t.Logf("%s:\n%s", step.script, first.Run(t, step.script))
		s.checkPeers(t, step.version, step.kubectlPackage)
	}
	stopMonitors()
	for _, h := range s.Hosts()[:2] {
		lost, err := writer.stopAndFindLostWrites(t.Context(), h.Client(t))
		if _, writes := writer.takeLongestGap(); err != nil || len(lost) > 0 || writes == 0 {
			t.Errorf("%s: got the error %v, and of %d acknowledged writes these are lost: %v", h, err, writes, lost)
		} else {
			t.Logf("%s has all %d acknowledged writes", h, writes)
		}
	}

	// The host must repair the apt sources that the release's setup overwrites.
	first.Run(t, "/srv/files/old/setup; grep -q file:/srv/files "+supplySources)
	s.addDebian13Node(t)
	first.Await(t, "grep mirror+file "+supplySources)
	s.checkPeers(t, s.newVersion, "tripod-kubectl")

	// The supply keeps the installed version when an older snapshot is restored.
	first.Run(t, "controld snapshot restore --yes /root/old.db")
	first.Await(t, "controld supply list", s.newVersion)
	first.Await(t, `controld status >/root/status; ! grep -E "^note: .*installed" /root/status`)
}

func installFlatSite(t *testing.T) flatSite {
	s := flatSite{allowed: map[string][]string{}}
	s.Testbed = testbed.New(t, testbed.Spec{WaitLimit: 3 * time.Minute, Bare: 3, Release: "bookworm,bookworm,trixie", WithoutRepository: true})
	packages := s.Local(t, "RELEASE=$1 test/tools/released packages", lastFlatRelease)
	const version = `dpkg-deb --field "$1"/controld_*.deb Version`
	s.oldVersion, s.newVersion = s.Local(t, version, packages), s.Local(t, version, testbed.BuildPath("deb"))
	s.Local(t, `cp "$1" "$TRIPOD_FILES/new.tar"`, s.Bundle(t))
	s.Local(t, flatBundleScript, lastFlatRelease, packages, t.TempDir())
	for _, codename := range []string{"bookworm", "trixie"} {
		s.allowed[codename] = strings.Fields(s.Local(t, allowedScript, codename, packages))
	}

	first, second := s.Host(1), s.Host(2)
	first.Run(t, "/srv/files/old/setup; "+aptInstall+"controld kubectl; controld init")
	second.Run(t, "/srv/files/old/setup; "+aptInstall+"controld noded kubectl")
	second.JoinPeer(t, first)
	first.Run(t, "controld supply add /srv/files/old")
	s.joinNode(t, second)
	first.Run(t, `kubectl create deployment web --image=tripod.local/web:1
		kubectl create service nodeport web --tcp=80:8080 --node-port=30080
		kubectl rollout status deployment/web --timeout=3m`)
	testbed.Await(t, "the workload answers", func() error { return s.request(second) })
	s.containers = first.Run(t, listContainers)
	return s
}

// joinNode passes the token on standard input.
func (s flatSite) joinNode(t *testing.T, h testbed.Host) {
	h.ConfigureNode(t)
	h.Run(t, "echo "+s.Host(1).Run(t, "controld token --role node -o token")+" | noded join -")
}

func (s flatSite) addDebian13Node(t *testing.T) {
	h := s.Host(3)
	h.Run(t, s.Host(1).Run(t, "controld token -o apt"))
	s.checkOffered(t, h.Run(t, offeredScript), "trixie")
	h.Run(t, aptInstall+"noded kubectl; kubectl version --client")
	s.joinNode(t, h)
	testbed.Await(t, "the workload answers on the new node", func() error { return s.request(h) })
	h.Await(t, "test -e /var/lib/tripod-upkeep/noded/report.json")
	s.checkOffered(t, h.Run(t, offeredScript), "trixie")
}

func (s flatSite) request(node testbed.Host) error {
	response, err := s.HTTPClient(10 * time.Second).Get("http://" + net.JoinHostPort(node.Addr(), "30080") + "/healthz")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("got %s, want 200", response.Status)
	}
	return nil
}

// startMonitors checks that the workload always answers, and that the node is only ever offered Debian 12's packages.
func (s flatSite) startMonitors(t *testing.T) (stop func()) {
	running, cancel := context.WithCancel(t.Context())
	var monitors sync.WaitGroup
	repeat := func(interval time.Duration, probe func()) {
		monitors.Go(func() {
			for pace := time.Tick(interval); running.Err() == nil; <-pace {
				probe()
			}
		})
	}
	node, requests, offered := s.Host(2), 0, ""
	repeat(500*time.Millisecond, func() {
		requests++
		if err := s.request(node); err != nil {
			t.Errorf("a request failed at %s: %v", time.Now().Format(time.TimeOnly), err)
		}
	})
	repeat(4*time.Second, func() {
		out, _ := node.Try(offeredScript) // A peer may be restarting.
		offered += out + "\n"
	})
	stop = sync.OnceFunc(func() {
		cancel()
		monitors.Wait()
		t.Logf("the workload got %d requests", requests)
		s.checkOffered(t, offered, "bookworm")
	})
	t.Cleanup(stop)
	return stop
}

// checkOffered checks that a list has packages of one Debian release, and of no other.
func (s flatSite) checkOffered(t *testing.T, list, codename string) {
	t.Helper()
	if !strings.Contains("\n"+list, "\nlibc6=") {
		t.Errorf("got no libc6, want the packages of %s", codename)
	}
	for _, offered := range slices.Compact(slices.Sorted(strings.FieldsSeq(list))) {
		if !slices.Contains(s.allowed[codename], offered) {
			t.Errorf("got the package %s, want only those of %s", offered, codename)
		}
	}
}

// checkPeers checks the installed version, the package that provides kubectl, and that no container has restarted.
func (s flatSite) checkPeers(t *testing.T, version, kubectlPackage string) {
	t.Helper()
	expect := func(h testbed.Host, script, want string) {
		t.Helper()
		if got := h.Run(t, script); got != want {
			t.Fatalf("%s: %s: got %q, want %q", h, script, got, want)
		}
	}
	for _, h := range s.Hosts()[:2] {
		h.Await(t, "controld status")
		expect(h, `dpkg-query -W -f '${Version}\n' controld kubectl `+kubectlPackage+" | sort -u", version)
		expect(h, `dpkg -S "$(readlink -f /usr/bin/kubectl)" | cut -d: -f1`, kubectlPackage)
		h.Run(t, "kubectl get nodes; apt-get -qq check")
		s.checkOffered(t, h.Run(t, offeredScript), "bookworm")
	}
	expect(s.Host(2), `dpkg-query -W -f '${Version}' noded`, version)
	expect(s.Host(1), listContainers, s.containers)
}
