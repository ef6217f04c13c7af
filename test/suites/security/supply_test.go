//go:build cluster

package security

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// bundleFunction defines the shell function `bundle KEY NAME VERSION [FIELD]`, which writes p.deb and b.tar.
const bundleFunction = `cd /root
bundle() {
  mkdir -p -m 755 p/DEBIAN
  printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n%s\n' "$2" "$3" "${4-}" >p/DEBIAN/control
  dpkg-deb --build p
  tripod-pack bundle --key "$1" -o b.tar p.deb
}
`

func TestSupply_TrustBoundaries(t *testing.T) {
	bed = testbed.New(t, testbed.Spec{WaitLimit: 3 * time.Minute, Bare: 2, Release: "bookworm,trixie"})
	first, second := bed.Host(1), bed.Host(2)
	verifyAndInstallBundle(t, first, "gpgv")
	verifyAndInstallBundle(t, second, "sqv")
	first.Run(t, "controld init >/dev/null")
	second.JoinPeer(t, bed.Host(1))
	first.Run(t, "controld supply add /srv/repo", "signed by tripod-archive-keyring")
	second.Run(t, "controld supply list | grep ' controld_'", "tripod-archive-keyring (")
	second.Run(t, "controld supply list | grep tripod.local/web", "tripod-archive-keyring (")

	t.Log("A site's key supplies its own packages, but neither Tripod's nor the base system's.")
	for _, h := range []testbed.Host{first, second} {
		h.Run(t, bundleFunction+"tripod-pack key site; (umask 077; controld supply keys add site.gpg); bundle site tool-$(hostname) 1; controld supply add --suite all /root/b.tar")
	}
	for arguments, want := range map[string]string{"controld 9": "Tripod", "other 1 'Provides: noded'": "Tripod", "libc6 9": "the base system"} {
		first.ExpectFailure(t, bundleFunction+"bundle site "+arguments+"; controld supply add --suite all /root/b.tar", "reserved for "+want)
		first.ExpectFailure(t, "controld supply add --unsigned --suite all /root/p.deb", "reserved for "+want)
	}
	first.Run(t, bundleFunction+"bundle site plain 1; controld supply add --unsigned --suite all p.deb; controld supply list | grep 'plain_1.*unsigned'")

	t.Log("A replaced key is refused, and its successor is accepted.")
	first.Run(t, "cd /root; tripod-pack key next; controld supply keys replace site next.gpg; controld supply keys | grep '^next  *application'")
	first.ExpectFailure(t, "controld supply add --suite all /root/b.tar", "signed by a revoked key")
	first.ExpectFailure(t, "controld supply keys add /root/site.gpg", "is revoked")
	first.Run(t, "controld supply keys replace site /root/next.gpg; controld supply keys | grep '^site .*revoked'")
	first.Run(t, "controld supply list | grep tool-$(hostname)_", ", revoked")
	first.Run(t, bundleFunction+"bundle next plain 2; controld supply add --suite all /root/b.tar; controld supply list | grep 'plain_2.* next ('")

	t.Log("A revocation holds on every peer, and all report a peer that has undone it.")
	first.Run(t, "controld supply keys remove tripod-archive-keyring", "stored in the cluster")
	second.Await(t, "controld supply keys | grep ^tripod-archive-keyring", "revoked")
	second.ExpectFailure(t, "controld supply add /srv/repo", "signed by a revoked key")
	const undo = "controld supply keys add --undo-revocation --scope tripod /usr/share/keyrings/tripod-archive-keyring.gpg"
	first.Run(t, undo)
	for _, h := range []testbed.Host{first, second} {
		h.Await(t, "controld status 2>&1 || true", "still trusts a signing key")
	}
	second.Run(t, undo)
	second.Run(t, "! (controld status 2>&1 || true) | grep 'still trusts'")

	t.Log("cluster-admin cannot use the supply's API.")
	first.ExpectFailure(t, "kubectl get --raw /tripod/v1/supply/status", "Forbidden")
	for _, route := range []string{"add", "remove", "offer"} {
		first.ExpectFailure(t, "echo null | kubectl create -f - --raw /tripod/v1/supply/"+route, "Forbidden")
	}

	t.Log("The root service refuses bad input, and apt keeps working.")
	first.Run(t, "runuser -u controld -- ln -sf /etc/hostname /run/controld/upkeep.json")
	first.Await(t, "journalctl -u controld-upkeep", "refused a link")
	first.Run(t, `cd /run/controld; echo '{"apt": {"peers": ["not an address"]}}' >bad.json; mv bad.json upkeep.json`)
	first.Await(t, "journalctl -u controld-upkeep", "is not an IP address")
	first.Run(t, "apt-get update -qq; apt-get install -y -qq plain=2")
}

// verifyAndInstallBundle runs the manual's commands on a bare host, with an intact and with a changed bundle.
func verifyAndInstallBundle(t *testing.T, h testbed.Host, verifier string) {
	page, err := os.ReadFile(filepath.Join(fleet.Top(), "docs/applications/verifying-bundles.md"))
	testbed.Must(t, err)
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 5 {
		t.Fatalf("got %d command blocks, want 5: update this test to follow the page", len(blocks))
	}
	public, err := os.ReadFile(testbed.BuildPath("tripod-archive-keyring.gpg"))
	testbed.Must(t, err)
	var keyring apt.Keyring
	testbed.Must(t, keyring.Add(public))
	variables := strings.Replace(blocks[0][1], "FINGERPRINT", keyring.PublicKeys()[0].Fingerprint, 1)
	firstBundle := map[string]string{"gpgv": blocks[1][1], "sqv": blocks[2][1]}[verifier] + blocks[3][1]
	laterBundle := blocks[4][1]

	h.Run(t, variables+`tar -cf "$bundle" -C /srv --transform s/^repo/tripod-1/ repo`)
	h.Run(t, variables+firstBundle, "The bundle is authentic.")
	h.ExpectFailure(t, variables+"fingerprint="+strings.Repeat("0", 40)+"\n"+firstBundle)
	h.Run(t, "/srv/repo/setup; apt-get install -y -qq controld kubectl tripod-pack")
	h.Run(t, variables+laterBundle, "All files are intact")
	h.Run(t, variables+`cd /root; mkdir tripod-1; echo changed >tripod-1/setup; tar -rf "$bundle" tripod-1/setup`)
	h.ExpectFailure(t, variables+firstBundle, "setup: FAILED")
	h.ExpectFailure(t, variables+laterBundle, "setup: FAILED")
	h.Run(t, variables+`rm "$bundle"`)
}
