package packaging

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o755))
}

// buildPackage writes a package with the given extra control fields and files.
func buildPackage(t *testing.T, path, fields string, files map[string]string) {
	t.Helper()
	prerequisite.Programs(t, "dpkg-deb")
	tree := t.TempDir()
	writeFile(t, tree+"/DEBIAN/control", "Package: test\nVersion: 1\nArchitecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n"+fields)
	for name, content := range files {
		writeFile(t, filepath.Join(tree, name), content)
	}
	must(t, os.Chmod(tree+"/DEBIAN", 0o755))
	if out, err := exec.Command("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, path).CombinedOutput(); err != nil {
		t.Fatalf("dpkg-deb: %v\n%s", err, out)
	}
	must(t, os.Chmod(path, 0o644))
}

func TestKubectl_ReplacesDebiansPackage(t *testing.T) {
	for p, err := range apt.Paragraphs(strings.NewReader(readFile(t, "deb/control"))) {
		if must(t, err); p.Get("Package") != "kubectl" {
			continue
		}
		for _, field := range []string{"Provides", "Conflicts", "Replaces"} {
			if got := p.Get(field); got != "kubernetes-client" {
				t.Errorf("%s is %q, want kubernetes-client", field, got)
			}
		}
		return
	}
	t.Fatal("deb/control has no package kubectl")
}

func TestReinstall_RestoresTheStateOfTheUnit(t *testing.T) {
	// A peer with another stateDir is recognised by its admin kubeconfig.
	for joinedFile, daemon := range map[string]string{"var/lib/controld/peer.json": "controld", "etc/controld/admin.kubeconfig": "controld", "etc/noded/joined.json": "noded"} {
		for name, c := range map[string]struct {
			state   string // of the unit before
			joined  bool
			scripts []string
			want    string
		}{
			"enabled":                    {"enabled", true, []string{"prerm remove", "preinst install 1", "postinst configure 1"}, "enabled started"},
			"disabled by the operator":   {"disabled", true, []string{"prerm remove", "preinst install 1", "postinst configure 1"}, "disabled"},
			"removed before 0.2.0":       {"enabled", true, []string{"prerm remove", "preinst install 0.1.0~2203", "postinst configure 0.1.0~2203"}, "disabled"},
			"never joined":               {"disabled", false, []string{"preinst install 1", "postinst configure 1"}, "disabled"},
			"upgrade of a disabled unit": {"disabled", true, []string{"preinst upgrade 1", "postinst configure 1"}, "disabled"},
			"removal that fails":         {"enabled", true, []string{"prerm remove", "postinst abort-remove"}, "enabled started"},
		} {
			t.Run(filepath.Base(joinedFile)+"/"+name, func(t *testing.T) {
				root := t.TempDir()
				must(t, os.MkdirAll(root+"/run/systemd/system", 0o755))
				writeFile(t, root+"/unit", c.state+"\n")
				writeFile(t, root+"/usr/libexec/controld/protect-application-packages", "#!/bin/sh\ncat\n")
				if c.joined {
					writeFile(t, filepath.Join(root, joinedFile), "{}")
				}
				// The scripts run in a tree of their own, with functions in place of systemd.
				fakes := fmt.Sprintf(`systemctl() { case "$*" in is-enabled*) cat %[1]s;; *disable*) echo disabled >%[1]s;; *enable*) echo enabled >%[1]s;; esac; }
fake_invoke() { [ "$1" != start ] || echo started >>%[1]s; }
`, root+"/unit")
				confine := strings.NewReplacer("/var/", root+"/var/", "/etc/", root+"/etc/", "/run/", root+"/run/", "/usr/", root+"/usr/", "deb-systemd-invoke", "fake_invoke")
				for _, call := range c.scripts {
					args := strings.Fields(call)
					sh := exec.Command("sh", append([]string{"-c", fakes + confine.Replace(readFile(t, "deb/"+daemon+"."+args[0]))}, args...)...)
					if out, err := sh.CombinedOutput(); err != nil {
						t.Fatalf("%s: %v\n%s", call, err, out)
					}
				}
				if got := strings.Join(strings.Fields(readFile(t, root+"/unit")), " "); got != c.want {
					t.Errorf("the unit is %q, want %q", got, c.want)
				}
			})
		}
	}
}

func TestAptCache_ApplicationPackagesAreForRootOnly(t *testing.T) {
	prerequisite.Programs(t, "apt-config")
	cache := t.TempDir()
	writeFile(t, cache+"/apt.conf", `Dir::Etc::Parts "`+t.TempDir()+`"; Dir::Cache::Archives "`+cache+"\";\n")
	buildPackage(t, cache+"/shop_1_all.deb", "Tripod-Application: kubernetes 1.37\n", nil)
	buildPackage(t, cache+"/tzdata_1_all.deb", "", nil)
	c := exec.Command("deb/protect-application-packages")
	c.Env, c.Stdin = append(os.Environ(), "APT_CONFIG="+cache+"/apt.conf"), strings.NewReader(cache+"/shop_1_all.deb\n"+cache+"/tzdata_1_all.deb\n")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for name, want := range map[string]os.FileMode{"shop_1_all.deb": 0o600, "tzdata_1_all.deb": 0o644} {
		fi, err := os.Stat(filepath.Join(cache, name))
		if must(t, err); fi.Mode() != want {
			t.Errorf("%s has the mode %v, want %v", name, fi.Mode(), want)
		}
	}
}

func TestSetup_VerifiesWithGpgvOrSqv(t *testing.T) {
	prerequisite.Programs(t, "gpgv", "sqv")
	key, err := apt.NewKey("maker", []byte("secret"))
	must(t, err)
	public, err := key.Public()
	must(t, err)
	bundle := t.TempDir()
	keyring := t.TempDir() + "/keyring.gpg"
	deb := bundle + "/tripod-archive-keyring_1_all.deb"
	buildPackage(t, deb, "", map[string]string{keyring: string(public)})
	index := fmt.Sprintf("SHA256: %x\n", sha256.Sum256([]byte(readFile(t, deb))))
	writeFile(t, bundle+"/Packages", index)
	signed, err := key.Sign(apt.Release("test", apt.Epoch, apt.File{Path: "Packages", Size: int64(len(index)), SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(index)))}))
	must(t, err)
	// Only the checks run: the part that changes the host is cut off.
	checks, _, cut := strings.Cut(readFile(t, "setup"), "\narchitecture=")
	if !cut {
		t.Fatal("setup does not have the line at which its checks end")
	}
	for _, verifier := range []string{"gpgv", "sqv", "none"} {
		t.Run(verifier, func(t *testing.T) {
			bin := t.TempDir()
			writeFile(t, bin+"/id", "#!/bin/sh\necho 0\n")
			for _, tool := range []string{verifier, "dirname", "readlink", "mktemp", "rm", "sed", "awk", "grep", "cut", "sha256sum", "dpkg-deb", "tar"} {
				if path, err := exec.LookPath(tool); err == nil {
					must(t, os.Symlink(path, filepath.Join(bin, tool)))
				} else if tool != "none" {
					t.Fatalf("%s is not installed: make deps installs it", tool)
				}
			}
			writeFile(t, bundle+"/setup", strings.NewReplacer("PATH=/usr/sbin:/usr/bin:/sbin:/bin", "PATH="+bin, "/usr/share/keyrings/tripod-archive-keyring.gpg", keyring).Replace(checks)+
				"\necho \"signed by $fingerprint.\"\n")
			for want, inRelease := range map[string][]byte{
				"signed by " + key.Fingerprint() + ".": signed,
				"InRelease is missing, damaged":        bytes.Replace(signed, []byte("Label: test"), []byte("Label: tost"), 1),
			} {
				if verifier == "none" {
					want = "neither gpgv nor sqv"
				}
				writeFile(t, bundle+"/InRelease", string(inRelease))
				if out, err := exec.Command("sh", bundle+"/setup").CombinedOutput(); !strings.Contains(string(out), want) {
					t.Errorf("got %q (%v), want %q", out, err, want)
				}
			}
		})
	}
}

func TestThirdPartyNotices_CoverEveryLinkedModule(t *testing.T) {
	prerequisite.Programs(t, "bash")
	cache, bin := t.TempDir(), t.TempDir()
	for name, content := range map[string]string{"go/LICENSE": "Go's licence", "example.com/!big@v1.0.0/LICENSE.txt": "licence of Big", "example.com/!big@v1.0.0/NOTICE": "notice of Big",
		"example.com/fork@v2.0.0/COPYING": "licence of the fork"} {
		writeFile(t, filepath.Join(cache, name), content+"\n")
	}
	writeFile(t, bin+"/go", fmt.Sprintf(`#!/bin/sh
case "$*" in
"env GOMODCACHE") echo %[1]s;;
"env GOROOT") echo %[1]s/go;;
*) printf 'program: go1.26\n\tdep\texample.com/Big\tv1.0.0\th1:\n\tdep\texample.com/replaced\tv0.0.0\n\t=>\texample.com/fork\tv2.0.0\th1:\n';;
esac
`, cache))
	run := func() (string, error) {
		c := exec.Command("./third-party-notices", "program")
		c.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
		out, err := c.CombinedOutput()
		return string(out), err
	}
	out, err := run()
	for _, want := range []string{"Go's licence", "licence of Big", "notice of Big", "example.com/fork@v2.0.0", "licence of the fork"} {
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("got %q (%v), want it to contain %q", out, err, want)
		}
	}
	must(t, os.Remove(cache+"/example.com/fork@v2.0.0/COPYING"))
	if out, err := run(); err == nil || !strings.Contains(out, "has no licence file") {
		t.Errorf("for a module without a licence: got %q (%v), want a failure", out, err)
	}
}
