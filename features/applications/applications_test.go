package applications

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
	"k8s.io/client-go/kubernetes/fake"
)

const twoObjects = "# a comment\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {k: grün}\n---\n\n--- \n{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: Secret, metadata: {name: b}}]}\n"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestParse_EncodingsAndLineEndings(t *testing.T) {
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(twoObjects)
	must(t, err)
	for _, text := range []string{twoObjects, "\ufeff" + twoObjects, strings.ReplaceAll(twoObjects, "\n", "\r\n"), wide, strings.TrimSpace(twoObjects)} {
		all, err := Parse([]byte(text))
		if err != nil || len(all) != 2 || all[0].Object["data"].(map[string]any)["k"] != "grün" || all[1].GetName() != "b" {
			t.Errorf("%q: got %v, %v, want objects a and b", text, all, err)
		}
	}
	for _, text := range []string{"text", "[1]", "kind: Pod", "a: b: c", strings.Repeat("apiVersion: v1\nkind: Secret\nmetadata: {name: a}\n", 2), twoObjects + "---\n{apiVersion: v1, kind: Pod}"} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), "document ") {
			t.Errorf("%q: got %v, want an error that names the document", text, err)
		}
	}
}

func TestManifestWatcher_SeveralPeers(t *testing.T) {
	api, peers := fake.NewClientset().CoreV1(), map[string]string{"1": "one", "2": "two", "3": "three"}
	newWatcher := func(id string) *ManifestWatcher {
		return &ManifestWatcher{Dir: t.TempDir(), ID: id, API: api, Peers: func() map[string]string { return peers }, Log: slog.New(slog.DiscardHandler)}
	}
	a, b, c := newWatcher("1"), newWatcher("2"), newWatcher("3")
	save := func(watcher *ManifestWatcher, text string) {
		t.Helper()
		if file := filepath.Join(watcher.Dir, "Shop.YAML"); text == "-" {
			must(t, os.Remove(file))
		} else {
			must(t, os.WriteFile(file, []byte(text), 0o600))
		}
		must(t, watcher.SyncAll(t.Context()))
	}
	want := func(step, wantText string) {
		t.Helper()
		for _, watcher := range []*ManifestWatcher{a, b, c} {
			must(t, watcher.SyncAll(t.Context()))
		}
		all, err := List(t.Context(), api)
		must(t, err)
		var text []byte
		if r := all["shop"]; r != nil {
			text, err = r.Manifests()
		}
		if must(t, err); !strings.Contains(string(text), wantText) || wantText == "" && len(text) > 0 {
			t.Fatalf("%s: got manifests %q, want %q", step, text, wantText)
		}
	}
	save(a, twoObjects)
	want("on one peer of three", "grün")
	save(b, strings.Replace(twoObjects, "grün", "blue", 1))
	want("changed on another", "blue")
	for _, mistake := range []string{"", "# nothing\n", twoObjects + "---\n{"} {
		save(a, mistake)
		if want("with a mistake", "blue"); a.Broken()["shop"] == "" {
			t.Errorf("%q: got no error, want the application reported as broken", mistake)
		}
	}
	save(a, "-")
	want("while one has it", "blue")
	must(t, os.RemoveAll(b.Dir))
	if err := b.SyncAll(t.Context()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing directory: got %v, want %v", err, os.ErrNotExist)
	}
	must(t, os.Mkdir(b.Dir, 0o700))
	want("when that peer is restored on a bare host", "blue")
	save(b, twoObjects)
	delete(peers, "2")
	b = c
	want("when that peer is lost", "grün")
	must(t, c.Remove(t.Context(), "shop", false))
	want("removed by name", "")
}
