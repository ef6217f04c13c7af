package packaging

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const (
	sourcesPath   = "/etc/apt/sources.list.d/tripod-supply.sources"
	pinsPath      = "/etc/apt/preferences.d/tripod-supply"
	supplySources = "Types: deb\nURIs: mirror+file:/etc/apt/tripod-supply/mirrors\nSuites: ./\n"
)

// buildUbuntuBundle runs build-repo for jammy and noble, with empty packages of version 0.2, and returns the directory.
func buildUbuntuBundle(t *testing.T) string {
	t.Helper()
	prerequisite.Programs(t, "apt-get", "dpkg-deb")
	top := t.TempDir()
	state, bundle := top+"/.tripod", top+"/the operator's bundle"
	must(t, os.CopyFS(top+"/packaging", os.DirFS(".")))
	mustRun(t, exec.Command("go", "build", "-ldflags=-s -w", "-o", state+"/bin/", "../cmd/tripod-pack", "./images/pack"))
	for _, image := range []string{"pause", "web"} {
		mustRun(t, exec.Command(state+"/bin/pack", "-o", state+"/"+image+".tar", "-name", "example.com/"+image+":1", "-binary", "/bin/true", "-entrypoint", "/true"))
	}
	extra := testPackage{"shop", "1", "Depends: controld\n"}.build(t, top, "all", nil)
	env := append(ubuntuArchive(t, runtime.GOARCH, "jammy", "noble"), "BUNDLE_RELEASES=noble,jammy", "BUNDLE_EXTRA="+extra)
	if out, err := runScript(env, top+"/packaging/signing-key"); err != nil {
		t.Fatalf("signing-key: %v\n%s", err, out)
	}
	testPackage{"tripod-archive-keyring", "0.2", ""}.build(t, state+"/deb", "all",
		map[string]string{"usr/share/keyrings/tripod-archive-keyring.gpg": readFile(t, state+"/tripod-archive-keyring.gpg")})
	for name, fields := range map[string]string{"controld": "", "noded": "Depends: containerd, containernetworking-plugins, iptables\n"} {
		testPackage{name, "0.2", fields}.build(t, state+"/deb", runtime.GOARCH, nil)
	}
	for _, want := range []string{"hosts that run ubuntu-jammy, ubuntu-noble", "is up to date"} {
		if out, err := runScript(env, top+"/packaging/build-repo", state+"/deb", bundle, state); err != nil || !strings.Contains(out, want) {
			t.Fatalf("build-repo: got %q (%v), want %q", out, err, want)
		}
	}
	return bundle
}

// aptHost runs commands in namespaces without a network, where the files of apt and dpkg are those below root.
type aptHost struct {
	*testing.T
	root, bundle string
}

func newAptHost(t *testing.T, bundle, release string, installed ...testPackage) aptHost {
	t.Helper()
	h := aptHost{t, t.TempDir(), bundle}
	for _, dir := range strings.Fields(`etc/alternatives etc/apt/apt.conf.d etc/apt/preferences.d etc/apt/sources.list.d usr/share/keyrings
		var/lib/dpkg/info var/lib/dpkg/updates var/lib/apt/lists/partial var/cache/apt/archives/partial var/log/apt`) {
		must(t, os.MkdirAll(filepath.Join(h.root, dir), 0o755))
	}
	writeFile(t, h.root+"/etc/passwd", "root:x:0:0::/:/bin/sh\n")
	writeFile(t, h.root+"/etc/group", "root:x:0:\n")
	writeFile(t, h.root+"/etc/dpkg/dpkg.cfg", "force-unsafe-io\n")
	writeFile(t, h.root+"/etc/os-release", "\ufeffID=ubuntu\r\nPRETTY_NAME=\"Ubuntu LTS\"\r\nVERSION_CODENAME='"+release+"'\r\n")
	var status string
	for _, p := range installed {
		status += p.control(runtime.GOARCH) + "Status: install ok installed\n\n"
	}
	writeFile(t, h.root+"/var/lib/dpkg/status", status)
	return h
}

// newMember returns a node that has the given version of noded, which its cluster pins. Its peers are unreachable.
func newMember(t *testing.T, bundle, version string) aptHost {
	t.Helper()
	h := newAptHost(t, bundle, "noble", testPackage{"noded", version, ""})
	h.setup("")
	writeFile(t, h.root+"/etc/noded/joined.json", "{}")
	writeFile(t, h.root+sourcesPath, supplySources)
	writeFile(t, h.root+pinsPath, "Package: controld noded\nPin: version "+version+"\nPin-Priority: 995\n")
	return h
}

// try runs a shell script, in which $setup is the path of the bundle's script.
func (h aptHost) try(script string) (stdout, stderr string, err error) {
	const mounts = `setup=$1/setup
		mount --bind /etc/alternatives "$0/etc/alternatives"
		for dir in /usr/share/keyrings /var/lib /var/cache /var/log /etc; do mount --rbind "$0$dir" "$dir"; done
	`
	var out, errOut strings.Builder
	c := exec.Command("unshare", "--mount", "--net", "sh", "-euc", mounts+script, h.root, h.bundle)
	c.Stdout, c.Stderr = &out, &errOut
	err = c.Run()
	return out.String(), errOut.String(), err
}

func (h aptHost) run(script string) string {
	h.Helper()
	stdout, stderr, err := h.try(script)
	if err != nil {
		h.Fatalf("%s: %v\n%s%s", script, err, stdout, stderr)
	}
	return stdout
}

// setup runs the bundle's script and returns whether it reports a change.
func (h aptHost) setup(args string) bool {
	h.Helper()
	var result struct{ Changed bool }
	must(h.T, json.Unmarshal([]byte(h.run(`"$setup" -o json `+args)), &result))
	return result.Changed
}

func (h aptHost) wantChangeOnlyOnce(args string) {
	h.Helper()
	if first, second := h.setup(args), h.setup(args); !first || second {
		h.Errorf("two runs of setup %s: got changed = %t, %t; want true, false", args, first, second)
	}
}

func (h aptHost) wantInstalled(packages ...string) {
	h.Helper()
	installed := h.run(`dpkg-query -W -f '${db:Status-Abbrev}${Package}=${Version}\n'`)
	for _, p := range packages {
		wantText(h.T, installed, "ii "+p+"\n")
	}
}

func (h aptHost) snapshot(dir string) map[string]string {
	files := map[string]string{}
	for _, name := range filesIn(h.T, os.DirFS(h.root+dir), ".") {
		files[name] = readFile(h.T, filepath.Join(h.root, dir, name))
	}
	return files
}

func (h aptHost) wantRefusal(args string, messages ...string) {
	h.Helper()
	before := h.snapshot("/")
	_, stderr, err := h.try(`"$setup" ` + args)
	if err == nil || !maps.Equal(before, h.snapshot("/")) {
		h.Errorf("setup %s: got the error %v, want a failure that changes no file", args, err)
	}
	wantText(h.T, stderr, messages...)
}

func TestSetup_UbuntuBundle(t *testing.T) {
	prerequisite.Root(t)
	bundle := buildUbuntuBundle(t)
	wantText(t, readFile(t, bundle+"/README.txt"), "Tripod 0.2", "ubuntu-jammy, ubuntu-noble")
	for name, test := range map[string]func(*testing.T, string){
		"OlderHostGetsItsOwnSuite": testOlderHost,
		"NewerHost":                testNewerHost,
		"OtherReleaseOrBadUsage":   testSetupRefusals,
		"IncompleteBundle":         testIncompleteBundle,
		"MemberKeepsTheSupply":     testMemberKeepsSupply,
		"ManualUpgradeOfAMember":   testManualUpgrade,
		"ManualDowngradeOfAMember": testManualDowngrade,
		"WaitsForLocks":            testWaitsForLocks,
		"FormerMember":             testFormerMember,
	} {
		t.Run(name, func(t *testing.T) { test(t, bundle) })
	}
}

// The versions of noble sort higher than those of jammy, so apt would prefer them if it saw them.
func testOlderHost(t *testing.T, bundle string) {
	h := newAptHost(t, bundle, "jammy", testPackage{"libc6", "1jammy", ""}, testPackage{"locales", "1jammy", "Depends: libc6 (= 1jammy)\n"})
	h.wantChangeOnlyOnce("")
	h.run("apt-get install -y --no-remove noded shop apparmor")
	h.wantInstalled("noded=0.2", "shop=1", "containerd=2jammy", "libc6=2jammy", "locales=2jammy")
}

func testNewerHost(t *testing.T, bundle string) {
	h := newAptHost(t, bundle, "noble", testPackage{"libc6", "3", ""}, testPackage{"libxtables12", "3", ""})
	wantText(t, h.run(`"$setup" 2>&1`), "libxtables12 (= 1noble)", "apt-get install --no-remove noded PACKAGE=VERSION")
	h.run("apt-get install -y --allow-downgrades noded libxtables12=1noble")
	h.wantInstalled("noded=0.2", "libc6=3")
}

func testSetupRefusals(t *testing.T, bundle string) {
	newAptHost(t, bundle, "focal").wantRefusal("", "is for ubuntu-jammy, ubuntu-noble", "Ubuntu LTS (ubuntu-focal)", "make bundle RELEASE=focal")
	newAptHost(t, bundle, "bionic").wantRefusal("", "Tripod supports")
	h := newAptHost(t, bundle, "noble")
	for args, want := range map[string]string{"-o": "use -o json", "-o yaml": "use -o json", "noded": "unknown argument", "--install": "needs package names"} {
		h.wantRefusal(args, want)
	}
}

func testIncompleteBundle(t *testing.T, bundle string) {
	for command, want := range map[string]string{
		"rm tripod-archive-keyring_*":                        "An update bundle",
		"rm pool/ubuntu-noble/libc6_*":                       "An update bundle",
		"cp dists/ubuntu-jammy/InRelease dists/ubuntu-noble": "InRelease is missing, damaged",
		"truncate -s 9 dists/ubuntu-noble/main/*/Packages":   "Packages is missing, damaged",
	} {
		dir := t.TempDir()
		must(t, os.CopyFS(dir, os.DirFS(bundle)))
		mustRun(t, exec.Command("env", "-C", dir, "sh", "-c", command))
		newAptHost(t, dir, "noble").wantRefusal("", want)
	}
}

func testMemberKeepsSupply(t *testing.T, bundle string) {
	h := newMember(t, bundle, "0.2")
	before := h.snapshot("/etc")
	if h.setup("") {
		t.Error("got changed = true, want false")
	}
	h.wantChangeOnlyOnce("--install controld")
	h.wantInstalled("controld=0.2")
	if after := h.snapshot("/etc"); !maps.Equal(before, after) {
		t.Errorf("got the configuration %q, want %q", after, before)
	}
}

func testManualUpgrade(t *testing.T, bundle string) {
	h := newMember(t, bundle, "0.1")
	h.wantChangeOnlyOnce("")
	wantText(t, readFile(t, h.root+sourcesPath), supplySources)
	wantText(t, readFile(t, h.root+pinsPath), "Pin: version 0.1\n")
	h.run("apt-get install -y --only-upgrade noded")
	h.wantInstalled("noded=0.2")

	h = newMember(t, bundle, "0.1")
	h.setup("--install noded")
	h.wantInstalled("noded=0.2")
}

func testManualDowngrade(t *testing.T, bundle string) {
	h := newMember(t, bundle, "0.3")
	wantText(t, h.run(`"$setup" --install noded`), "has a newer version")
	h.wantChangeOnlyOnce("")
	h.run("apt-get install -y noded")
	h.wantInstalled("noded=0.3")
	h.run("apt-get install -y --allow-downgrades noded=0.2")
	h.wantInstalled("noded=0.2")
}

func testFormerMember(t *testing.T, bundle string) {
	h := newMember(t, bundle, "0.2")
	must(t, os.Remove(h.root+"/etc/noded/joined.json"))
	h.run(`"$setup"; apt-get update; apt-get install -y controld`)
	h.wantInstalled("controld=0.2")
}

func testWaitsForLocks(t *testing.T, bundle string) {
	for _, path := range []string{"/var/lib/dpkg/lock-frontend", "/var/lib/apt/lists/lock"} {
		h := newAptHost(t, bundle, "noble")
		lock, err := os.Create(h.root + path)
		must(t, err)
		must(t, syscall.FcntlFlock(lock.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}))
		log := h.root + "/var/log/setup"
		writeFile(t, log, "")
		done := make(chan error, 1)
		go func() {
			_, _, err := h.try(`"$setup" 2>/var/log/setup`)
			done <- err
		}()
		poll.Until(t, time.Minute, "setup waits or ends", func() bool { return len(done) > 0 || strings.Contains(readFile(t, log), "waiting") })
		must(t, lock.Close())
		if err := <-done; err != nil {
			t.Errorf("while %s was locked: got %v, want setup to wait\n%s", path, err, readFile(t, log))
		}
	}
}
