package application

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLoadValues_DropsNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "values.yaml")
	for text, want := range map[string]string{
		fmt.Sprintf("a:%4094d", 1):     "map[a:1]",
		"a: 1\r---\rb: 2":              "map[a:1 b:2]",
		"\xff\xfea\x00:\x00 \x001\x00": "map[a:1]",
		" a: 1\nb: 2":                  "not indented",
		"a: {b: 1}\na: {c: 2}":         "repeated",
		"a:\n\u00a0b: 1":               "non-breaking space",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(Recipe{Values: []string{path}}.loadValues()); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestAppendManifestFile_WarnsAboutIgnoredText(t *testing.T) {
	const start = `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}`
	for text, want := range map[string]bool{start + "}\n" + start + "}": false, start + ", data: {a: b}, data: {c: d}}": true} {
		warned := false
		r := Recipe{Notice: func(string) { warned = true }}
		if _, err := r.appendManifestFile(nil, "a.yaml", []byte(text)); err != nil || warned != want {
			t.Errorf("%q: got %v and warned=%t, want warned=%t", text, err, warned, want)
		}
	}
}
