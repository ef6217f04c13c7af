package helmrelease

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func recordOf(t *testing.T, manifest string) string {
	t.Helper()
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if err := errors.Join(json.NewEncoder(w).Encode(Release{Manifest: manifest}), w.Close()); err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(packed.Bytes())
}

func typesOf(record string) (string, error) {
	release, err := Decode(strings.NewReader(record))
	if err != nil {
		return "", err
	}
	types, err := release.Types()
	return fmt.Sprint(types), err
}

func TestTypes_ReadsPastAnInvalidDocument(t *testing.T) {
	got, err := typesOf(recordOf(t, "kind: &k A\napiVersion: *k\n---\n[secret\n---\nkind: List\nitems: [{kind: B, apiVersion: v1}]"))
	if want := "[{A A} {List } {B v1}]"; got != want || !errors.Is(err, errInvalidYAML) {
		t.Errorf("got %s and %v, want %s and %v", got, err, want, errInvalidYAML)
	}
}

func TestTypes_RefusesARecordPastALimit(t *testing.T) {
	for _, c := range []struct {
		name, manifest, want string
		maxMiB               uint64
	}{
		{name: "aliases", manifest: testyaml.Aliases(), want: testyaml.Expands, maxMiB: 16},
		{name: "aliases after a syntax error", manifest: "{a: 1} b\n---\n" + testyaml.Aliases(), want: testyaml.Expands, maxMiB: 16},
		{name: "values", manifest: "a: [" + strings.Repeat("a,", 1_000_000) + "]", want: "too complex", maxMiB: 64},
		{name: "documents", manifest: strings.Repeat("#\n---\n", 1_000_000), want: "documents", maxMiB: 800},
		{name: "size", manifest: strings.Repeat("x", 65<<20), want: "larger than 64 MiB", maxMiB: 200},
	} {
		t.Run(c.name, func(t *testing.T) {
			record := recordOf(t, c.manifest)
			testalloc.WantRefusal(t, c.want, c.maxMiB, func() error { _, err := typesOf(record); return err })
		})
	}
}
