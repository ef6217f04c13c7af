package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// pathWithVerifier returns a PATH that has the base system's tools and only one of gpgv and sqv.
func pathWithVerifier(t *testing.T, verifier string) string {
	bin := t.TempDir()
	for _, tool := range strings.Fields(verifier + " awk cat cut find grep ls mkdir mktemp readlink rm sed sha256sum tar tr") {
		path, err := exec.LookPath(tool)
		must(t, err)
		must(t, os.Symlink(path, filepath.Join(bin, tool)))
	}
	return bin
}

// The manual's commands for sqv need Debian 13's version, so test/suites/security runs those.
func TestVerifyBundle_ScriptAndManual(t *testing.T) {
	prerequisite.Programs(t, "gpgv", "sqv")
	bundle := buildUbuntuBundle(t)
	keyring := bundle + "/tripod-archive-keyring.gpg"
	out, err := exec.Command("deb/tripod-verify-bundle", "--keyring", keyring, bundle).CombinedOutput()
	fingerprint := regexp.MustCompile(`[0-9A-F]{40}`).FindString(string(out))
	if err != nil || fingerprint == "" {
		t.Fatalf("got %q (%v), want the directory accepted", out, err)
	}
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(readFile(t, "../docs/applications/verifying-bundles.md"), -1)
	const signAgain = `"$pack" key ../../k; cp ../../k.gpg tripod-archive-keyring.gpg; "$pack" bundle --key ../../k -o ../../b *.deb *.gpg setup; rm -r ./*; cp ../../b/* .`
	for _, c := range []struct {
		change, want  string
		manualAccepts bool // the manual leaves the packages to apt
	}{
		{":", "signed by " + fingerprint, true},
		{"echo >>setup", "setup: FAILED", false},
		{"echo >>Packages", "Packages: FAILED", false},
		{"sed -i s/^Label:/Lobel:/ InRelease", "InRelease was changed", false},
		{signAgain, "not signed by a trusted key", false},
		{"mv setup real; ln -s real setup", "links", false},
		{"touch ../.profile", "exactly one directory", false},
		{"truncate -s 9 pool/*/containerd_*", ".sdeb: FAILED", true},
		{"touch install", "does not cover the file install", true},
	} {
		dir := t.TempDir()
		mustRun(t, exec.Command("sh", "-ec", `pack=$1/../.tripod/bin/tripod-pack; mkdir "$0/top"; cp -r "$1" "$0/top/tripod-1"; cd "$0/top/tripod-1"; `+c.change+`; tar -cf "$0/b.tar" -C .. .`, dir, bundle))
		for _, verifier := range []string{"gpgv", "sqv"} {
			script := exec.Command("deb/tripod-verify-bundle", "--keyring", keyring, dir+"/b.tar")
			script.Env = []string{"PATH=" + pathWithVerifier(t, verifier)}
			if out, err := script.CombinedOutput(); (err == nil) != (c.change == ":") || !strings.Contains(string(out), c.want) {
				t.Errorf("%s after %q: got %q (%v), want %q", verifier, c.change, out, err, c.want)
			}
		}
		manual := strings.NewReplacer("/root/tripod-VERSION-amd64.tar", dir+"/b.tar", "FINGERPRINT", fingerprint).Replace(blocks[0][1] + blocks[1][1] + blocks[3][1])
		if out, err := exec.Command("sh", "-c", manual).CombinedOutput(); (err == nil) != c.manualAccepts || strings.Contains(string(out), "is authentic") != c.manualAccepts {
			t.Errorf("the manual after %q: got %q (%v), want accepted=%t", c.change, out, err, c.manualAccepts)
		}
	}

	t.Run("replaced key", func(t *testing.T) {
		prerequisite.Root(t)
		h := newAptHost(t, bundle, "noble", testPackage{"tripod-archive-keyring", "0.3", ""})
		h.run(`"${setup%/*}/../.tripod/bin/tripod-pack" key /etc/old; cp /etc/old.gpg /usr/share/keyrings/tripod-archive-keyring.gpg`)
		check := func(when string, want bool) {
			for _, command := range []string{`deb/tripod-verify-bundle "${setup%/*}"`, `"$setup"`} {
				if _, stderr, err := h.try(command); (err == nil) != want {
					t.Errorf("%s %s: got %v (%s), want success=%t", command, when, err, stderr, want)
				}
			}
		}
		check("with the old key", false)
		writeFile(t, h.root+"/etc/controld/keyrings/tripod/new.gpg", readFile(t, keyring))
		check("with the new key", true)
		writeFile(t, h.root+"/etc/controld/keyrings/revoked/"+fingerprint, "")
		check("after its revocation", false)
	})
}
