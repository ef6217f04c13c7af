package inventory

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	"golang.org/x/text/encoding/unicode"
)

func readText(t *testing.T, text string) (Inventory, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "site.json")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Read(file)
}

func TestRead_ReturnsReliableItems(t *testing.T) {
	sum := digest.FromString("manifest").String()
	text := `{"kind": "SupplyInventory", "version": 1, "laterField": true, "items": [
		{"kind": "image", "name": "example.com/web:3", "blobs": {"` + sum + `": 8}},
		{"kind": "image", "name": "example.com/web:2", "incomplete": true},
		{"kind": "image", "name": "example.com/web:1", "expiring": true}]}`
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, encoded := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), utf16} {
		v, err := readText(t, encoded)
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]bool{"web:3": true, "web@" + sum: true, "db@" + sum: false, "web:2": false, "web:1": false} {
			if got := v.HasImage("example.com/" + name); got != want {
				t.Errorf("HasImage(%s): got %t, want %t", name, got, want)
			}
		}
	}
}

func TestHasImage_LocalhostNamesAPushedImage(t *testing.T) {
	sum := digest.FromString("manifest")
	v := Inventory{Items: []Item{
		{Kind: Image, Name: "tripod.local/localhost/pushed:1", Blobs: map[digest.Digest]int64{sum: 8}},
		{Kind: Image, Name: "localhost/added:1"},
		{Kind: Image, Name: "tripod.local/registry:5000/app:1"},
	}}
	for name, want := range map[string]bool{
		"localhost/pushed:1": true, "localhost/pushed@" + sum.String(): true, "localhost/added:1": true,
		"localhost/pushed:2": false, "registry:5000/app:1": false,
	} {
		if got := v.HasImage(name); got != want {
			t.Errorf("HasImage(%s): got %t, want %t", name, got, want)
		}
	}
}

func TestRead_RejectsOtherFiles(t *testing.T) {
	for text, want := range map[string]string{
		``:                           "not an inventory",
		`{"items": [], "peers": []}`: "not an inventory",
		`{"kind": "SupplyInventory", "version": 1, "items": [`:                          "damaged",
		`{"kind": "SupplyInventory", "version": 1} {}`:                                  "more text",
		`{"kind": "SupplyInventory", "version": 2, "items": {}}`:                        "format version 2",
		`{"kind": "SupplyInventory", "version": 1, "items": [{"blobs": {"md5:0": 1}}]}`: "not a digest",
	} {
		if _, err := readText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}
