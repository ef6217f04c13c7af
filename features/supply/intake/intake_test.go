package intake

import (
	"bytes"
	"compress/gzip"
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	. "github.com/tripod-cluster/tripod/features/supply/supplytest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

type files = map[string][]byte

func indexEntry(path string, b []byte) apt.File {
	return apt.File{Path: path, Size: int64(len(b)), SHA256: digest.FromBytes(b).Encoded()}
}

func signedRelease(t *testing.T, secret string, all ...apt.File) []byte {
	key, err := apt.NewKey("maker", []byte(secret))
	Must(t, err)
	b, err := key.Sign(apt.Release("test", apt.Epoch, all...))
	Must(t, err)
	return b
}

// readItemNames reads path, trusting the key derived from the secret "trusted", and returns the sorted item names.
func readItemNames(t *testing.T, path string, unsigned bool) (string, error) {
	key, err := apt.NewKey("maker", []byte("trusted"))
	Must(t, err)
	public, err := key.Public()
	Must(t, err)
	d := Batch{Unsigned: unsigned, Codename: "bookworm"}
	defer d.Close()
	d.Trust(Dir(t, files{"maker.GPG": public, "odd.gpg": []byte("no key")}), "/does/not/exist")
	if err := d.Read(t.Context(), path); err != nil {
		return "", err
	}
	var names []string
	for _, i := range d.Items {
		for sum := range i.Blobs {
			if is, err := d.Blobs[sum].Digest(); is != sum {
				t.Errorf("%s: got blob digest %s, want %s (%v)", i.Name, is, sum, err)
			}
		}
		names = append(names, i.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " "), nil
}

func file(t *testing.T, name string, b []byte) string {
	return filepath.Join(Dir(t, files{name: b}), name)
}

func gzipped(t *testing.T, b []byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, err := z.Write(b)
	Must(t, err)
	Must(t, z.Close())
	return out.Bytes()
}

func flipBit(b []byte) []byte {
	b = bytes.Clone(b)
	b[len(b)/4] ^= 1
	return b
}

func TestRead_BundleMustMatchSignature(t *testing.T) {
	deb, control := Deb(t, "shop", "1.0")
	stray, _ := Deb(t, "stray", "1.0")
	image := Tar(t, NewImage(t, []byte("layer")).Layout(t, "example.com/shop:1"))
	index := []byte(apt.Entry(apt.Paragraph(control), indexEntry("./shop_1.0_all.deb", deb)))
	all := []apt.File{indexEntry("Packages", index), indexEntry("images/shop.tar", image)}
	bundle := files{"b/shop_1.0_all.deb": deb, "b/images/shop.tar": image, "b/Packages": index, "b/InRelease": signedRelease(t, "trusted", all...), "b/._shop_1.0_all.deb": {0}}
	for _, path := range []string{Dir(t, bundle), file(t, "b.tar", Tar(t, bundle)), file(t, "B.TGZ", gzipped(t, Tar(t, bundle)))} {
		if got, err := readItemNames(t, path, false); got != "example.com/shop:1 shop_1.0_all" {
			t.Errorf("%s: got %q, %v; want the image and the package", path, got, err)
		}
	}
	for _, c := range []struct {
		name               string
		b                  []byte
		want               string
		acceptedIfUnsigned bool
	}{
		{"b/shop_1.0_all.deb", flipBit(deb), "shop_1.0_all.deb: content does not match the signed checksum", false},
		{"b/images/shop.tar", flipBit(image), "images/shop.tar: content does not match the signed checksum", false},
		{"b/Packages", flipBit(index), "Packages: content does not match the signed checksum", false},
		{"b/InRelease", flipBit(bundle["b/InRelease"]), "InRelease: signature verification failed", false},
		{"b/shop_1.0_all.deb", nil, "missing b/shop_1.0_all.deb", false},
		{"b/images/shop.tar", nil, "missing b/images/shop.tar", false},
		{"b/InRelease", signedRelease(t, "stranger", all...), "not signed by a trusted key", true},
		{"b/InRelease", nil, "not covered by a trusted signature", true},
		{"stray.deb", stray, "stray.deb: not covered by a trusted signature", true},
	} {
		changed := maps.Clone(bundle)
		if changed[c.name] = c.b; c.b == nil {
			delete(changed, c.name)
		}
		path := file(t, "b.tar", Tar(t, changed))
		if _, err := readItemNames(t, path, false); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("want %q, got %v", c.want, err)
		}
		if _, err := readItemNames(t, path, true); (err == nil) != c.acceptedIfUnsigned || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q with --unsigned: got %v, want it accepted: %t", c.want, err, c.acceptedIfUnsigned)
		}
	}
	cut := Tar(t, bundle)
	if _, err := readItemNames(t, file(t, "b.tar", cut[:len(cut)/2+7]), false); err == nil || !strings.Contains(err.Error(), "damaged or cut off") {
		t.Errorf("half of a bundle: got %v, want an error with \"damaged or cut off\"", err)
	}
}

func TestRead_DebianMirrorAndAptLists(t *testing.T) {
	prerequisite.Programs(t, "xz", "/usr/lib/apt/apt-helper")
	deb, control := Deb(t, "libx", "1:2.0-1")
	index := []byte(apt.Entry("Package: absent\nVersion: 1\nArchitecture: all\n", indexEntry("pool/a/absent_1_all.deb", nil)) + apt.Entry(apt.Paragraph(control), indexEntry("pool/l/libx_2.0-1_all.deb", deb)))
	xz := exec.Command("xz")
	xz.Stdin = bytes.NewReader(index)
	small, err := xz.Output()
	Must(t, err)
	release := signedRelease(t, "trusted", indexEntry("main/binary-amd64/Packages", index), indexEntry("main/binary-amd64/Packages.xz", small))
	for name, tree := range map[string]files{
		"a mirror": {"dists/x/InRelease": release, "dists/x/main/binary-amd64/Packages.xz": small, "pool/l/libx_2.0-1_all.deb": deb},
		"apt's own": {"lists/d_dists_x_InRelease": release, "lists/d_dists_x_main_binary-amd64_Packages.gz": gzipped(t, index), "archives/libx_1%3a2.0-1_all.deb": deb,
			"lists/other_InRelease": signedRelease(t, "stranger")},
	} {
		if got, err := readItemNames(t, Dir(t, tree), false); got != "libx_1:2.0-1_all" {
			t.Errorf("%s: got %q, %v; want the package libx", name, got, err)
		}
		for file := range tree {
			if isPackage(file) {
				tree[file] = flipBit(deb)
			}
		}
		if _, err := readItemNames(t, Dir(t, tree), true); err == nil || !strings.Contains(err.Error(), "2.0-1_all.deb: content does not match") {
			t.Errorf("%s with a modified package: got %v, want a checksum error", name, err)
		}
	}
}

func TestRead_RejectsOtherDebianRelease(t *testing.T) {
	key, err := apt.NewKey("maker", []byte("trusted"))
	Must(t, err)
	deb, control := Deb(t, "libx", "2")
	index := []byte(apt.Entry(apt.Paragraph(control), indexEntry("libx_2_all.deb", deb)))
	for fields, accepted := range map[string]bool{"Codename: bookworm-security\n": true, "Codename: trixie\n": false, "Codename: bookworm-backports\nNotAutomatic: yes\n": false} {
		release, err := key.Sign(append([]byte(fields), apt.Release("Debian", apt.Epoch, indexEntry("main/Packages", index))...))
		Must(t, err)
		if _, err := readItemNames(t, Dir(t, files{"InRelease": release, "main/Packages": index, "libx_2_all.deb": deb}), false); accepted != (err == nil) || !accepted && !strings.Contains(err.Error(), "would replace") {
			t.Errorf("%s: got %v, want accepted = %t", fields, err, accepted)
		}
	}
}

func TestRead_VerifiesImageDigests(t *testing.T) {
	image := NewImage(t, []byte("layer"))
	config := image.Config.Digest.Encoded() + ".json"
	saved := func(layer []byte) files {
		return files{config: image.Blobs[image.Config.Digest], "x/layer.tar": layer, "manifest.json": []byte(`[{"Config": "` + config + `", "RepoTags": ["shop:1"], "Layers": ["x/layer.tar"]}]`)}
	}
	for layer, tree := range map[string]files{"blobs/sha256/" + image.Layer.Digest.Encoded(): image.Layout(t, "shop:1"), "x/layer.tar": saved([]byte("layer")), config: saved(gzipped(t, []byte("layer")))} {
		path := file(t, "shop.tar", Tar(t, tree))
		if got, err := readItemNames(t, path, true); got != "docker.io/library/shop:1" {
			t.Errorf("%s: got %q, %v; want the image shop:1", layer, got, err)
		}
		if _, err := readItemNames(t, path, false); !errors.Is(err, errUnsigned) {
			t.Errorf("%s without a signature: got %v, want %v", layer, err, errUnsigned)
		}
		tree[layer] = bytes.ToUpper(tree[layer])
		if _, err := readItemNames(t, file(t, "shop.tar", Tar(t, tree)), true); err == nil || !strings.Contains(err.Error(), "shop:1") {
			t.Errorf("modified %s: got %v, want an error that names the image", layer, err)
		}
	}
	if _, err := readItemNames(t, file(t, "shop.tar", Tar(t, image.Layout(t, "latest"))), true); err == nil || !strings.Contains(err.Error(), "no image with a name") {
		t.Errorf("tag without a repository: got %v, want an error about the missing name", err)
	}
	deb, _ := Deb(t, "shop", "1")
	if _, err := readItemNames(t, file(t, "shop.deb", deb[:len(deb)-20]), true); err == nil || !strings.Contains(err.Error(), "not a valid Debian package") {
		t.Errorf("a truncated package: got %v, want an error with \"not a valid Debian package\"", err)
	}
}
