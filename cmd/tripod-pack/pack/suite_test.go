package pack_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/supply/intake"
)

// writeBundleWithSuites writes a bundle in which libc6 differs between the suites, and tzdata is the same file.
func writeBundleWithSuites(t *testing.T, keyFile, out string, suites ...string) {
	t.Helper()
	key, err := pack.ReadKey(keyFile)
	pt.Must(t, err)
	var b pack.Bundle
	defer b.Close()
	pt.Must(t, b.Add(t.Context(), pt.Deb(t, "tool", "1", "", nil)))
	tzdata := pt.Read(t, pt.Deb(t, "tzdata", "1", "", nil))
	for _, suite := range suites {
		libc := pt.Read(t, pt.Deb(t, "libc6", "1", "Section: "+suite+"\n", nil))
		pt.Must(t, b.AddSuite(t.Context(), suite, pt.Dir(t, map[string]string{"a.deb": libc, "b.deb": tzdata, "lock": ""})))
	}
	pt.Must(t, b.AddSBOM(t.Context(), "b", futureDate))
	pt.Must(t, b.Write(out, key, futureDate))
}

func TestSuites_ImportedWithAndWithoutTheKey(t *testing.T) {
	key, out := newSigningKeyFile(t), filepath.Join(t.TempDir(), "b.tar")
	writeBundleWithSuites(t, key, out, "ubuntu-noble", "debian-trixie")
	for _, unsigned := range []bool{false, true} {
		d := intake.Batch{Unsigned: unsigned, DefaultSuite: "debian-bookworm"}
		defer d.Close()
		if !unsigned {
			d.Trust(key + ".gpg")
		}
		pt.Must(t, d.Read(t.Context(), out))
		var got []string
		for _, i := range d.Items {
			got = append(got, i.Control.Get("Package")+"/"+i.Suite)
			if built := i.Control.Get("Section"); i.Control.Get("Package") == "libc6" && built != i.Suite {
				t.Errorf("the libc6 of %s was added to %s", built, i.Suite)
			}
		}
		slices.Sort(got)
		if want := []string{"libc6/debian-trixie", "libc6/ubuntu-noble", "tool/all", "tzdata/debian-trixie", "tzdata/ubuntu-noble"}; !slices.Equal(got, want) {
			t.Errorf("unsigned %t: got %v, want %v", unsigned, got, want)
		}
	}
	// controld 0.1.0~991 offers every .deb file to all hosts.
	if listing := pt.Run(t, "tar", "-tf", out); strings.Count(listing, ".deb\n") != 1 {
		t.Errorf("got the files\n%swant only tool to end in .deb", listing)
	}
}

func TestSuites_IncompleteOrDamagedBundleIsRejected(t *testing.T) {
	key, out := newSigningKeyFile(t), t.TempDir()
	writeBundleWithSuites(t, key, out, "ubuntu-noble", "debian-trixie")
	for _, name := range []string{"dists/ubuntu-noble/InRelease", "dists/ubuntu-noble/main/binary-amd64/Packages", "pool/ubuntu-noble/libc6_1_all.sdeb"} {
		file := filepath.Join(out, name)
		content := pt.Read(t, file)
		pt.Must(t, os.Remove(file))
		_, err := importBundle(t, key, out)
		pt.Refused(t, err, "missing "+name)
		pt.Must(t, os.WriteFile(file, []byte(content[:len(content)/2]), 0o644))
		_, err = importBundle(t, key, out)
		pt.Refused(t, err, name)
		pt.Must(t, os.WriteFile(file, []byte(content), 0o644))
	}
}

func TestSuites_RewritingADirectoryDropsTheOldSuite(t *testing.T) {
	key, out := newSigningKeyFile(t), t.TempDir()
	writeBundleWithSuites(t, key, out, "ubuntu-noble", "debian-trixie")
	writeBundleWithSuites(t, key, out, "debian-trixie")
	if left := pt.Run(t, "find", out, "-name", "ubuntu-noble"); left != "" {
		t.Errorf("got leftovers:\n%s", left)
	}
	_, err := importBundle(t, key, out)
	pt.Must(t, err)
}

func TestAddSuite_RejectsBadInput(t *testing.T) {
	var b pack.Bundle
	defer b.Close()
	pt.Refused(t, b.AddSuite(t.Context(), "trixie", t.TempDir()), "ID-CODENAME")
	pt.Refused(t, b.AddSuite(t.Context(), "debian-trixie", t.TempDir()), "no .deb files")
}

func TestSuites_EveryModifiedPackageIsNamed(t *testing.T) {
	key, out := newSigningKeyFile(t), t.TempDir()
	writeBundleWithSuites(t, key, out, "ubuntu-noble", "debian-trixie")
	const libc = "pool/ubuntu-noble/libc6_1_all.sdeb"
	pt.Run(t, "cp", filepath.Join(out, "pool/debian-trixie/libc6_1_all.sdeb"), filepath.Join(out, libc))
	pt.Must(t, os.Truncate(filepath.Join(out, "tool_1_all.deb"), 10))
	_, err := importBundle(t, key, out)
	pt.Refused(t, err, libc+": content does not match", "tool_1_all.deb: content does not match")
}

func TestSuites_OtherSignedInReleaseIsRejected(t *testing.T) {
	key, out := newSigningKeyFile(t), t.TempDir()
	writeBundleWithSuites(t, key, out, "ubuntu-noble", "debian-trixie")
	pt.Run(t, "cp", "-rT", filepath.Join(out, "dists/debian-trixie"), filepath.Join(out, "dists/ubuntu-noble"))
	pt.Must(t, os.RemoveAll(filepath.Join(out, "pool/ubuntu-noble")))
	_, err := importBundle(t, key, out)
	pt.Refused(t, err, "dists/ubuntu-noble/InRelease: content does not match")
}
