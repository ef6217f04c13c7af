package pack_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// futureDate is a date later than any host's clock.
var futureDate = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

func newSigningKeyFile(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "key")
	_, err := pack.MakeKey(file)
	pt.Must(t, err)
	return file
}

func bundle(t *testing.T, keyFile, out string, inputs ...string) error {
	t.Helper()
	key, err := pack.ReadKey(keyFile)
	pt.Must(t, err)
	var b pack.Bundle
	defer b.Close()
	for _, file := range inputs {
		if err := b.Add(t.Context(), file); err != nil {
			return err
		}
	}
	if err := b.AddSBOM(t.Context(), pack.Name(out), futureDate); err != nil {
		return err
	}
	return b.Write(out, key, futureDate)
}

func inputs(t *testing.T) []string {
	t.Helper()
	image, _ := pt.Archive(t, "web.tar", "example.com/web:1", "a server")
	pt.Run(t, "gzip", image)
	return []string{pt.Deb(t, "shop", "1:1.0+b1", "Depends: db\n", nil), pt.Deb(t, "db", "2~rc1", "", nil), image + ".gz", pt.File(t, "bin/setup", "#!/bin/sh\n")}
}

func importBundle(t *testing.T, keyFile, bundle string) (names []string, err error) {
	t.Helper()
	var d intake.Batch
	defer d.Close()
	d.Trust(keyFile + ".gpg")
	err = d.Read(t.Context(), bundle)
	for _, i := range d.Items {
		names = append(names, i.Name)
	}
	return names, err
}

// downloadWithApt fetches the package shop from a bundle, using an apt that is isolated from this machine's configuration.
func downloadWithApt(t *testing.T, keyFile, bundle string) error {
	t.Helper()
	prerequisite.Programs(t, "apt-get")
	root := pt.Dir(t, map[string]string{"status": "", "lists/partial/.keep": "", "etc/apt.conf.d/.keep": "", "etc/preferences.d/.keep": "",
		"etc/sources.list.d/b.sources": "Types: deb\nURIs: file:" + bundle + "\nSuites: ./\nSigned-By: " + keyFile + ".gpg\n"})
	conf := pt.File(t, "apt.conf", fmt.Sprintf(`Dir "%[1]s"; Dir::Etc "%[1]s/etc"; Dir::State "%[1]s"; Dir::State::status "%[1]s/status"; Dir::Cache "%[1]s"; APT::Sandbox::User "";`+"\n", root))
	for _, args := range [][]string{{"update", "--error-on=any"}, {"download", "shop"}} {
		c := exec.Command("apt-get", args...)
		c.Dir, c.Env = root, append(os.Environ(), "APT_CONFIG="+conf, "LC_ALL=C")
		if out, err := c.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	return nil
}

func TestMakeKey_PrivateAndNeverOverwritten(t *testing.T) {
	file := newSigningKeyFile(t)
	secret, public := pt.Read(t, file), pt.Read(t, file+".gpg")
	if mode := pt.Run(t, "stat", "-c%a", file); mode != "600\n" {
		t.Errorf("got mode %s, want 600", mode)
	}
	key, err := pack.ReadKey(pt.File(t, "mailed", strings.ReplaceAll(secret, "\n", "\r\n")))
	pt.Must(t, err)
	_, err = pack.MakeKey(file)
	pt.Refused(t, err, "never overwritten")
	pt.Refused(t, pack.WritePublic(key, file), "never overwritten")
	pt.Must(t, pack.WritePublic(key, file+".gpg"))
	if pt.Read(t, file) != secret || pt.Read(t, file+".gpg") != public {
		t.Error("the key has changed")
	}
	for _, other := range []string{file + ".gpg", pt.File(t, "cut", secret[:len(secret)-3])} {
		_, err = pack.ReadKey(other)
		pt.Refused(t, err, other, "not a valid secret key")
	}
}

func TestBundle_AcceptedOnlyWithSigningKey(t *testing.T) {
	key, otherKey, dir := newSigningKeyFile(t), newSigningKeyFile(t), t.TempDir()
	tar, unpacked := filepath.Join(dir, "site-1.tar"), filepath.Join(dir, "site-1")
	pt.Must(t, bundle(t, key, tar, inputs(t)...))
	pt.Run(t, "tar", "-C", dir, "-xf", tar)
	for _, form := range []string{tar, unpacked} {
		names, err := importBundle(t, key, form)
		if want := []string{"db_2~rc1_all", "example.com/web:1", "shop_1:1.0+b1_all"}; err != nil || !slices.Equal(names, want) {
			t.Errorf("%s: got %q (%v), want %q", form, names, err, want)
		}
	}
	pt.Must(t, downloadWithApt(t, key, unpacked))
	pt.Refused(t, downloadWithApt(t, otherKey, unpacked), "NO_PUBKEY")
	_, err := importBundle(t, otherKey, tar)
	pt.Refused(t, err, "not signed by a trusted key")

	signed := pt.Run(t, "gpgv", "--homedir", t.TempDir(), "--keyring", key+".gpg", "--output", "-", filepath.Join(unpacked, "InRelease"))
	if want := digest.FromString("#!/bin/sh\n").Encoded() + " 10 setup\n"; !strings.Contains(signed, want) {
		t.Errorf("want %q in the signed text, got:\n%s", want, signed)
	}
	pt.Run(t, filepath.Join(unpacked, "setup"))
}

func TestBundle_CorruptFileIsRejected(t *testing.T) {
	key, in := newSigningKeyFile(t), inputs(t)
	for name, byApt := range map[string]bool{"shop_1.0+b1_all.deb": true, "Packages": true, "InRelease": true, "images/web.tar": false} {
		dir := t.TempDir()
		pt.Must(t, bundle(t, key, dir, in...))
		b := []byte(pt.Read(t, dir, name))
		b[100] ^= 1
		pt.Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o644))
		_, err := importBundle(t, key, dir)
		pt.Refused(t, err, name)
		if byApt {
			pt.Refused(t, downloadWithApt(t, key, dir), strings.Split(name, "+")[0])
		}
	}
}

func TestBundle_Reproducible(t *testing.T) {
	key, in := newSigningKeyFile(t), inputs(t)
	first, second := filepath.Join(t.TempDir(), "b.tar"), filepath.Join(t.TempDir(), "b.tar")
	pt.Must(t, bundle(t, key, first, in...))
	slices.Reverse(in)
	pt.Run(t, "chmod", append([]string{"go+w,go-x"}, in...)...) // Only the read permissions are part of a bundle.
	pt.Run(t, "touch", append([]string{"-d", "2001-02-03"}, in...)...)
	pt.Must(t, bundle(t, key, second, append(in, in[1])...))
	if pt.Read(t, first) != pt.Read(t, second) {
		t.Error("the two bundles differ, want identical bytes")
	}
}

func TestBundle_UpdatesDirectoryInPlace(t *testing.T) {
	key, in, dir := newSigningKeyFile(t), inputs(t), filepath.Join(t.TempDir(), "repo")
	pt.Must(t, bundle(t, key, dir, in...))
	inodes := func() string { return pt.Run(t, "stat", "-c%i", dir, filepath.Join(dir, "db_2~rc1_all.deb")) }
	before := inodes()
	next := []string{pt.Deb(t, "shop", "1:2", "", nil), in[1]}
	pt.Must(t, bundle(t, key, dir, next...))
	if names, err := importBundle(t, key, dir); err != nil || !slices.Equal(names, []string{"db_2~rc1_all", "shop_1:2_all"}) || inodes() != before {
		t.Errorf("got %q (%v) with inodes %q, want the new packages with inodes %q", names, err, inodes(), before)
	}

	for _, foreignFile := range []string{"notes.txt", "Packages", "db_2~rc1_all.deb"} {
		dir := pt.Dir(t, map[string]string{foreignFile: "mine"})
		pt.Refused(t, bundle(t, key, dir, next...), foreignFile, "not part of a bundle")
		if list := pt.Run(t, "ls", "-A", dir); list != foreignFile+"\n" || pt.Read(t, dir, foreignFile) != "mine" {
			t.Errorf("got files %q, want the directory unchanged", list)
		}
	}
}

func TestBundle_BadInputWritesNothing(t *testing.T) {
	key, deb := newSigningKeyFile(t), pt.Deb(t, "db", "1", "", map[string]string{"a": "b"})
	web, _ := pt.Archive(t, "web.tar", "example.com/web:1", "one")
	other, _ := pt.Archive(t, "other.tar", "example.com/web:1", "another")
	for want, in := range map[string][]string{
		"no such file":         {filepath.Join(t.TempDir(), "gone.deb")},
		"is a directory":       {t.TempDir()},
		"secret key":           {deb, key},
		"damaged":              {pt.File(t, "cut.deb", pt.Read(t, deb)[:12000])},
		"not an image archive": {pt.File(t, "chart.tar", string(pt.Tar(t, map[string]string{"a": "b"})))},
		"leave one out":        {deb, pt.Deb(t, "db", "1", "Depends: more\n", nil)},
		"a different image":    {web, other},
		"rename it":            {deb, pt.File(t, "read\nme", "")},
		"part of a repository": {deb, pt.File(t, "InRelease", "")},
		"needs a package":      {pt.File(t, "README", "")},
	} {
		dir := t.TempDir()
		pt.Refused(t, bundle(t, key, filepath.Join(dir, "b.tar"), in...), want)
		if left := pt.Run(t, "ls", "-A", dir); left != "" {
			t.Errorf("%s: got files %s, want none", want, left)
		}
	}
}

func TestSBOM_ListsPackagesImagesAndModules(t *testing.T) {
	self, err := os.Executable()
	pt.Must(t, err)
	program, dir := pt.Read(t, self), t.TempDir()
	debianPackage := pt.Deb(t, "libc++", "1:2+b1", "", nil)
	image, root := pt.Archive(t, "web.tar", "example.com/web:1", program)
	pt.Must(t, bundle(t, newSigningKeyFile(t), dir, self, debianPackage, image, pt.Deb(t, "noded", "1", "Source: tripod\nBuilt-Using: a (= 1), restic (= 0.18.0-1)\n", map[string]string{"usr/bin/noded": program})))
	var doc struct {
		Packages []struct {
			SPDXID       string
			Checksums    []struct{ ChecksumValue string }
			ExternalRefs []struct{ ReferenceLocator string }
		}
		Relationships []struct{ SpdxElementID, RelationshipType, RelatedSpdxElement string }
	}
	pt.Must(t, json.Unmarshal([]byte(pt.Read(t, dir, "sbom.spdx.json")), &doc))
	purls := map[string]string{"SPDXRef-DOCUMENT": "it"}
	var facts []string
	for _, p := range doc.Packages {
		purls[p.SPDXID] = p.ExternalRefs[0].ReferenceLocator
		for _, c := range p.Checksums {
			facts = append(facts, purls[p.SPDXID]+" "+c.ChecksumValue)
		}
	}
	for _, r := range doc.Relationships {
		facts = append(facts, purls[r.SpdxElementID]+" "+r.RelationshipType+" "+purls[r.RelatedSpdxElement])
	}
	stdlib := " CONTAINS pkg:golang/stdlib@v" + strings.TrimPrefix(strings.Fields(runtime.Version())[0], "go")
	web := "pkg:oci/web@sha256%3A" + root.Encoded() + "?repository_url=example.com%2Fweb&tag=1"
	for _, want := range []string{"pkg:deb/debian/libc%2B%2B@1%3A2%2Bb1?arch=all " + digest.FromString(pt.Read(t, debianPackage)).Encoded(),
		"pkg:deb/tripod/noded@1?arch=all CONTAINS pkg:deb/debian/restic@0.18.0-1?arch=source",
		"it DESCRIBES " + web, web + stdlib, "pkg:deb/tripod/noded@1?arch=all" + stdlib, "pkg:generic/" + filepath.Base(self) + stdlib} {
		if !slices.Contains(facts, want) {
			t.Errorf("want %s, got:\n%s", want, strings.Join(facts, "\n"))
		}
	}
}
