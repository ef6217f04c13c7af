package packaging

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// testPackage describes a Debian package. Each line of fields ends in a newline.
type testPackage struct{ name, version, fields string }

func (p testPackage) control(architecture string) string {
	return fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: %s\nMaintainer: nobody <nobody@example.invalid>\n%sDescription: test\n",
		p.name, p.version, architecture, p.fields)
}

// build writes the package to dir and returns its path. It is compressed with zstd, as Ubuntu's packages are.
func (p testPackage) build(t *testing.T, dir, architecture string, files map[string]string) string {
	t.Helper()
	prerequisite.Programs(t, "dpkg-deb")
	tree := t.TempDir()
	writeFile(t, tree+"/DEBIAN/control", p.control(architecture))
	for name, content := range files {
		writeFile(t, filepath.Join(tree, name), content)
	}
	must(t, os.Chmod(tree+"/DEBIAN", 0o755))
	must(t, os.MkdirAll(dir, 0o755))
	path := fmt.Sprintf("%s/%s_%s_%s.deb", dir, p.name, p.version, architecture)
	mustRun(t, exec.Command("dpkg-deb", "--root-owner-group", "-Zzstd", "--build", tree, path))
	return path
}

// ubuntuPackages returns the packages of a release by pocket and component. Their versions end in the codename.
func ubuntuPackages(release string) map[string]map[string][]testPackage {
	v1, v2 := "1"+release, "2"+release
	base := func(version string) []testPackage {
		exact := "Source: glibc\nDepends: libc6 (= " + version + ")\n"
		return []testPackage{
			{"libc6", version, "Source: glibc\nPriority: required\n"},
			{"locales", version, exact},
			{"libc6-dev", version, exact},
		}
	}
	main := append(base(v1),
		testPackage{"ubuntu-minimal", v1, "Recommends: locales\n"},
		testPackage{"containerd", v1, ""},
		testPackage{"libxtables12", v1, ""},
		testPackage{"iptables", v1, "Depends: libxtables12 (= " + v1 + ")\n"})
	for _, name := range []string{"dbus", "apparmor", "nfs-common", "open-iscsi", "lvm2", "thin-provisioning-tools", "chrony"} {
		main = append(main, testPackage{name, v1, ""})
	}
	return map[string]map[string][]testPackage{
		release:               {"main": main, "universe": {{"containernetworking-plugins", v1, ""}, {"crun", v1, ""}}},
		release + "-updates":  {"main": {{"containerd", v2, "Depends: libc6 (>= " + v2 + ")\n"}}},
		release + "-security": {"main": base(v2)},
	}
}

func describeFile(path, content string) apt.File {
	return apt.File{Path: path, Size: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(content)))}
}

// archiveKey derives a signing key from seed, and returns it with the path of its keyring.
func archiveKey(t *testing.T, seed string) (apt.Key, string) {
	t.Helper()
	key, err := apt.NewKey("archive", []byte(seed))
	must(t, err)
	public, err := key.Public()
	must(t, err)
	keyring := t.TempDir() + "/keyring.gpg"
	writeFile(t, keyring, string(public))
	return key, keyring
}

// ubuntuArchive writes a signed archive with Ubuntu's layout, and returns the environment that makes the scripts use it.
func ubuntuArchive(t *testing.T, architecture string, releases ...string) []string {
	t.Helper()
	prerequisite.Programs(t, "apt-get", "dpkg-deb")
	dir := t.TempDir()
	key, keyring := archiveKey(t, "ubuntu")
	for _, release := range releases {
		for pocket, components := range ubuntuPackages(release) {
			var indexes []apt.File
			for _, component := range []string{"main", "universe"} {
				var index string
				for _, p := range components[component] {
					deb := p.build(t, dir+"/pool/"+component, architecture, nil)
					f := describeFile(strings.TrimPrefix(deb, dir+"/"), readFile(t, deb))
					index += fmt.Sprintf("%sFilename: %s\nSize: %d\nSHA256: %s\n\n", p.control(architecture), f.Path, f.Size, f.SHA256)
				}
				name := component + "/binary-" + architecture + "/Packages"
				writeFile(t, filepath.Join(dir, "dists", pocket, name), index)
				indexes = append(indexes, describeFile(name, index))
			}
			header := fmt.Appendf(nil, "Suite: %s\nCodename: %s\nComponents: main universe\nArchitectures: %s\n", pocket, release, architecture)
			signed, err := key.Sign(append(header, apt.Release("Ubuntu", apt.Epoch, indexes...)...))
			must(t, err)
			writeFile(t, filepath.Join(dir, "dists", pocket, "InRelease"), string(signed))
		}
	}
	mirror, ports := dir, t.TempDir()
	if architecture != "amd64" {
		mirror, ports = ports, mirror
	}
	return []string{"UBUNTU_MIRROR=file:" + mirror, "UBUNTU_PORTS_MIRROR=file:" + ports, "UBUNTU_KEYRING=" + keyring, "TRIPOD_CACHE=" + t.TempDir(), "SIGNING_KEY="}
}

// runScript runs a command with additional environment variables, and returns its combined output.
func runScript(env []string, name string, args ...string) (string, error) {
	c := exec.Command(name, args...)
	c.Env = append(os.Environ(), env...)
	out, err := c.CombinedOutput()
	return string(out), err
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("got %q, want it to contain %q", got, part)
		}
	}
}

func TestFetchDebs_UbuntuArchive(t *testing.T) {
	for _, architecture := range []string{"amd64", "arm64"} {
		t.Run(architecture, func(t *testing.T) {
			env := append(ubuntuArchive(t, architecture, "noble"), "FETCH_RELEASE=noble", "FETCH_ARCH="+architecture)
			dir := t.TempDir()
			if out, err := runScript(env, "./fetch-debs", "any", dir, "containerd", "containernetworking-plugins"); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			got := strings.ReplaceAll(strings.Join(filesIn(t, os.DirFS(dir), "."), " "), "_"+architecture+".deb", "")
			if want := "containerd_2noble containernetworking-plugins_1noble libc6_2noble locales_2noble"; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func TestFetchDebs_OnePackageOfEachSource(t *testing.T) {
	env := append(ubuntuArchive(t, runtime.GOARCH, "noble"), "FETCH_RELEASE=noble")
	for _, sources := range []string{"glibc", "glibc iptables"} { // The second call finds a part in the cache.
		dir := t.TempDir()
		out, err := runScript(env, "./fetch-debs", append([]string{"source", dir}, strings.Fields(sources)...)...)
		if got := filesIn(t, os.DirFS(dir), "."); err != nil || len(got) != len(strings.Fields(sources)) {
			t.Errorf("%s: got %v and error %v, want one package of each source and no dependency\n%s", sources, got, err, out)
		}
	}
	if out, err := runScript(env, "./fetch-debs", "source", t.TempDir(), "dbus", "missing"); err == nil {
		t.Errorf("got success for a missing source, want a failure\n%s", out)
	}
}

func TestFetchDebs_RejectsAnotherKeyDespiteTheCache(t *testing.T) {
	env := append(ubuntuArchive(t, runtime.GOARCH, "jammy"), "FETCH_RELEASE=jammy")
	if out, err := runScript(env, "./fetch-debs", "none", t.TempDir(), "dbus"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	_, other := archiveKey(t, "other")
	out, err := runScript(append(env, "UBUNTU_KEYRING="+other), "./fetch-debs", "none", t.TempDir(), "dbus")
	if err == nil {
		t.Error("got success, want a failure")
	}
	wantText(t, out, "cannot download or verify the package lists of ubuntu-jammy")
}

func TestDebianSources_UsesTheMachinesMirrors(t *testing.T) {
	prerequisite.Programs(t, "apt-get", "dpkg-deb")
	suite, err := runScript([]string{"FETCH_RELEASE="}, "./debian-sources", "--suite")
	_, own, _ := strings.Cut(strings.TrimSpace(suite), "-")
	other := map[string]string{"bookworm": "trixie", "trixie": "bookworm"}[own]
	if err != nil || other == "" {
		prerequisite.Missing(t, "Debian 12 or 13: got %q (%v)", suite, err)
	}
	expand := strings.NewReplacer("OWN", own, "OTHER", other).Replace
	etc, dir := t.TempDir(), t.TempDir()
	writeFile(t, etc+"/config", fmt.Sprintf("Dir::Etc %q;\n", etc))
	writeFile(t, etc+"/sources.list", expand("deb cdrom:[Debian]/ OWN main\ndeb file:/vendor OWN stable\ndeb [signed-by=/k] file:/OWN OWN-security main\r\n"))
	writeFile(t, etc+"/sources.list.d/a.sources", expand("Types: deb\nURIs: file:/a\nSuites: OWN OWN-updates OWN-backports\nComponents: main\n\n"+
		"Types: deb\nURIs: file:/b\nSuites: OWN\nComponents: main\nEnabled: no\n"))
	env := []string{"APT_CONFIG=" + etc + "/config", "FETCH_RELEASE=" + other, "DEBIAN_MIRROR=", "DEBIAN_SECURITY_MIRROR=", "DEBIAN_KEYRING="}
	if out, err := runScript(env, "./debian-sources", dir); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	got := readFile(t, dir+"/machine.sources") + readFile(t, dir+"/machine.list")
	if want := expand("Types: deb\nURIs: file:/a\nSuites: OTHER OTHER-updates\nComponents: main\n\ndeb [signed-by=/k] file:/OWN OTHER-security main\n"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBuildRepo_RejectsBadReleasesFirst(t *testing.T) {
	prerequisite.Programs(t, "apt-get", "dpkg-deb")
	for releases, want := range map[string]string{"bookworm,sid": `unknown release "sid"`, ",": "the list of releases is empty"} {
		out, err := runScript([]string{"BUNDLE_RELEASES=" + releases}, "./build-repo", t.TempDir(), t.TempDir())
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: got %q (%v), want a failure with %q", releases, out, err, want)
		}
	}
}
