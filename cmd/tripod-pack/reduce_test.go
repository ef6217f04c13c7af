package main

import (
	"bytes"
	"crypto/sha3"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/features/supply/supplytest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// baseLayer does not compress, like a layer from a registry.
var baseLayer = sha3.SumSHAKE128(nil, 1<<20)

// tryPack runs tripod-pack with the words of line and then with paths, and returns all that it printed.
func tryPack(t *testing.T, line string, paths ...string) (string, error) {
	var out strings.Builder
	c := root()
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(append(strings.Fields(line), paths...))
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

func runPack(t *testing.T, line string, paths ...string) string {
	t.Helper()
	out, err := tryPack(t, line, paths...)
	pt.Must(t, err)
	return out
}

func wantOutput(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want it to contain %q", got, want)
		}
	}
}

// testSite is a supply that trusts the key "k" in the current directory.
type testSite struct{ *supplytest.Peer }

func newSite(t *testing.T) testSite { return testSite{supplytest.Peers(t, 1, 1<<30)[0]} }

// add does what `controld supply add` does, and returns the items.
func (s testSite) add(t *testing.T, paths ...string) ([]supply.Item, error) {
	batch := intake.Batch{Supply: &s.Client}
	defer batch.Close()
	batch.Trust("k.gpg")
	for _, path := range paths {
		if err := batch.Read(t.Context(), path); err != nil {
			return nil, err
		}
	}
	for _, i := range batch.Items {
		pt.Must(t, s.Client.PushBlobs(t.Context(), i.Blobs, func(d digest.Digest) (supply.Content, error) { return io.NopCloser(batch.Blobs[d].Reader()), nil }))
	}
	host := pt.Dir(t, map[string]string{"etc/controld/keyrings/tripod/k.gpg": pt.Read(t, "k.gpg"), "var/lib/dpkg/status": ""})
	daemon := httptest.NewServer(intake.Server{Supply: s.Replicator, Root: host}.Handler())
	defer daemon.Close()
	return batch.Items, batch.Submit(t.Context(), supply.Client{HTTP: daemon.Client(), URL: daemon.URL})
}

func (s testSite) mustAdd(t *testing.T, paths ...string) []supply.Item {
	t.Helper()
	items, err := s.add(t, paths...)
	pt.Must(t, err)
	return items
}

func (s testSite) exportInventory(t *testing.T) {
	list, err := s.Client.Inventory(t.Context())
	pt.Must(t, err)
	pt.Must(t, os.WriteFile("site.json", supplytest.JSON(t, list), 0o600))
}

func webImage(t *testing.T, base []byte, version string) string {
	return pt.LayeredArchive(t, "example.com/web:"+version, base, []byte("content "+version))
}

func podManifest(t *testing.T, image, args string) string {
	return pt.File(t, "app.yaml", "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{image: '"+image+"', args: ["+args+"]}]}}")
}

// buildShop writes shop_VERSION_all.deb.
func buildShop(t *testing.T, base []byte, version, flags string) {
	runPack(t, "application --name shop --version "+version+" "+flags+" --image", webImage(t, base, version), podManifest(t, "example.com/web:"+version, ""))
}

// prepareSite enters a new directory, adds first.tar with example.com/web:1 and more inputs to a new site, and exports
// the inventory to site.json.
func prepareSite(t *testing.T, base []byte, more ...string) testSite {
	t.Chdir(t.TempDir())
	runPack(t, "key k")
	runPack(t, "bundle --key k -o first.tar", append(more, webImage(t, base, "1"))...)
	site := newSite(t)
	site.mustAdd(t, "first.tar")
	site.exportInventory(t)
	return site
}

func TestUpdate_AddsTheSameItemsAsTheFullBundle(t *testing.T) {
	library := func(content string) string {
		return filepath.Dir(pt.Deb(t, "lib", "1", "", map[string]string{"lib": content}))
	}
	known := library("known")
	site := prepareSite(t, baseLayer, "--suite=debian-bookworm="+known)
	buildShop(t, baseLayer, "2", "")
	inputs := []string{"shop_2_all.deb", webImage(t, baseLayer, "3"), pt.File(t, "setup", "#!/bin/sh"),
		"--suite=debian-bookworm=" + known, "--suite=ubuntu-noble=" + known, "--suite=debian-trixie=" + library("other")}
	runPack(t, "bundle --key k -o full.tar", inputs...)
	runPack(t, "bundle --key k -o full", inputs...)
	wantOutput(t, runPack(t, "bundle --key k --inventory site.json -o update.tar", inputs...), "left out 2.0 MiB", "packages: 2, image blobs: 2")
	update := pt.Read(t, "update.tar")
	if len(update) > 64<<10 {
		t.Errorf("got an update of %d bytes, want at most 64 KiB", len(update))
	}
	for _, full := range []string{"full.tar", "full"} {
		if runPack(t, "reduce --inventory site.json -o update.tar", full); pt.Read(t, "update.tar") != update {
			t.Errorf("reduce %s: got other bytes than from bundle --inventory, want the same", full)
		}
	}
	pt.Run(t, "tar", "-xf", "update.tar")
	want := newSite(t).mustAdd(t, "full.tar")
	for _, path := range []string{"update.tar", "update"} {
		if got := site.mustAdd(t, path); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got items %v, want %v", path, got, want)
		}
	}
}

func TestUpdate_StaleInventory(t *testing.T) {
	tool := pt.Deb(t, "tool", "1", "", nil)
	site := prepareSite(t, baseLayer, tool)
	runPack(t, "application --name shop --version 1 --inventory site.json", podManifest(t, "example.com/web:1", ""))
	inputs := []string{tool, "shop_1_all.deb", webImage(t, baseLayer, "2")}
	runPack(t, "bundle --key k --inventory site.json -o update.tar", inputs...)
	layer := digest.FromBytes(baseLayer)

	other := newSite(t)
	_, err := other.add(t, "update.tar")
	pt.Refused(t, err, "package tool_1_all.deb", layer.String()+" in images/image.tar", "image example.com/web:1, which shop_1_all.deb uses", "another site", "controld supply inventory")
	other.mustAdd(t, "first.tar", "update.tar")

	// A restored snapshot lists items whose files are gone.
	pt.Must(t, os.Remove(filepath.Join(site.Dir, "sha256", layer.Encoded())))
	_, err = site.add(t, "update.tar")
	pt.Refused(t, err, layer.String(), "this peer lacks files")
	site.exportInventory(t)
	wantOutput(t, runPack(t, "bundle --key k --inventory site.json -o update.tar", inputs...), "packages: 1, image blobs: 0")
	site.mustAdd(t, "update.tar")
}

func TestUpdate_FindsLayersInApplicationPackages(t *testing.T) {
	prerequisite.Programs(t, "dpkg-deb")
	compressible := bytes.Repeat([]byte("base"), 1<<18)
	prepareSite(t, compressible)
	buildShop(t, compressible, "1", "")
	wantOutput(t, runPack(t, "bundle --key k --inventory site.json -o update.tar shop_1_all.deb"), "cannot be left out of a compressed package", "image blobs: 0")
	runPack(t, "bundle --key k -o shop-1.tar shop_1_all.deb")
	buildShop(t, compressible, "2", "--inventory site.json")
	wantOutput(t, runPack(t, "bundle --key k --inventory site.json -o update.tar shop_2_all.deb"), "image blobs: 1")

	newSite(t).mustAdd(t, "shop-1.tar", "update.tar")
	recovered := newSite(t)
	recovered.mustAdd(t, "shop-1.tar")
	if got, want := recovered.mustAdd(t, "update.tar")[0].Root, digest.FromString(pt.Read(t, "shop_2_all.deb")); got != want {
		t.Errorf("got package %s, want %s", got, want)
	}
}

func TestUpdate_RejectsDamage(t *testing.T) {
	site := prepareSite(t, baseLayer)
	runPack(t, "bundle --key k --inventory site.json -o update.tar", webImage(t, baseLayer, "2"))
	for script, want := range map[string]string{
		"rm manifest.json":                     "manifest.json is missing or damaged",
		"rm images/image.tar.part":             "image.tar.part is missing or damaged",
		"truncate -s -9 images/image.tar.part": "image.tar.part is missing or damaged",
		"gunzip <images/image.tar.part | sed s/web:2/web:9/ | gzip >new && mv new images/image.tar.part": "does not match the signed checksum",
	} {
		pt.Run(t, "sh", "-c", "tar -xf update.tar && cd update/_update && "+script)
		_, err := site.add(t, "update")
		pt.Refused(t, err, want)
	}
	runPack(t, "key untrusted")
	runPack(t, "bundle --key untrusted --inventory site.json -o untrusted.tar", webImage(t, baseLayer, "2"))
	_, err := site.add(t, "untrusted.tar")
	pt.Refused(t, err, "not covered by a trusted signature")

	pt.Must(t, os.WriteFile(filepath.Join(site.Dir, "sha256", digest.FromBytes(baseLayer).Encoded()), make([]byte, len(baseLayer)), 0o600))
	_, err = site.add(t, "update.tar")
	pt.Refused(t, err, "does not match its digest")
}

func TestUpdate_NamesLackingImages(t *testing.T) {
	prerequisite.Programs(t, "dpkg-deb")
	prepareSite(t, baseLayer)
	source := podManifest(t, "example.com/operator:1", "'--a=example.com/web:1', '--b=example.com/web:2', '--c=example.com/agent:1'")
	out, err := tryPack(t, "application --name shop --version 1 --inventory site.json", source)
	pt.Refused(t, err, "nor in the inventory", "example.com/operator:1 (Pod web)")
	if wantOutput(t, out, "example.com/web:2", "example.com/agent:1"); strings.Contains(out, "web:1") {
		t.Errorf("got %q, want no warning about the image that the site has", out)
	}
	hook := strings.Replace(pt.Read(t, source), "name: web", "name: web, annotations: {helm.sh/hook: pre-upgrade}", 1)
	chart := pt.Dir(t, map[string]string{"Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}", "templates/hook.yaml": hook,
		"templates/secret.yaml": "{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {password: 'top/secret:1'}}"})
	runPack(t, "application --name shop --version 1 --without-images", chart)
	out = runPack(t, "bundle --key k --inventory site.json -o update.tar shop_1_all.deb", webImage(t, baseLayer, "2"))
	if wantOutput(t, out, "image example.com/operator:1 of Pod web", "example.com/agent:1 in Pod web"); strings.Count(out, "neither packed") != 2 {
		t.Errorf("got %q, want two warnings", out)
	}
}

func TestReduce_BadInputWritesNothing(t *testing.T) {
	prepareSite(t, baseLayer)
	runPack(t, "reduce --inventory site.json -o update.tar first.tar")
	pt.Run(t, "sh", "-c", "tar -xf first.tar && echo >>first/images/image.tar")
	before := pt.Run(t, "ls", "-lA")
	for line, want := range map[string]string{
		"reduce -o out.tar first.tar":                           "needs --inventory",
		"reduce --inventory gone -o out.tar first.tar":          "controld supply inventory",
		"reduce --inventory first.tar -o out.tar first.tar":     "not an inventory",
		"reduce --inventory site.json -o out first.tar":         "is an archive",
		"reduce --inventory site.json -o ./first.tar first.tar": "would overwrite",
		"reduce --inventory site.json -o out.tar update.tar":    "already an update bundle",
		"reduce --inventory site.json -o out.tar first/images":  "not a bundle",
		"reduce --inventory site.json -o out.tar first":         "images/image.tar is missing, damaged",
		"bundle --key k -o out.tar first.tar":                   "tripod-pack reduce",
		"bundle --inventory site.json -o out.tar first.tar":     "tripod-pack reduce",
	} {
		_, err := tryPack(t, line)
		pt.Refused(t, err, want)
	}
	if after := pt.Run(t, "ls", "-lA"); after != before {
		t.Errorf("got files\n%swant\n%s", after, before)
	}
}
