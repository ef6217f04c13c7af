package addressmap

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEditFile_ChangesOnlyTheNamedValues(t *testing.T) {
	const template = "#ip: 10.0.0.1\r\nip: 'NET.1' # was 10.0.0.1\r\nother: {ip: 10.0.0.1}\nproxy: {é: 10.0.0.1, list: [NET.1, \"NET.11\", 10.9.0.1]}\n"
	path := filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(template, "NET", "10.0.0")), 0o600); err != nil {
		t.Fatal(err)
	}
	translate, want := mustParse(t, "10.0.0.0/24=198.51.100.0/24").Translate, strings.ReplaceAll(template, "NET", "198.51.100")
	for _, wantChanged := range []bool{true, false} {
		changed, err := EditFile(path, Edits{"ip": translate, "proxy.list": translate})
		if got, _ := os.ReadFile(path); err != nil || changed != wantChanged || string(got) != want {
			t.Errorf("got changed=%v, %v and %q, want changed=%v and %q", changed, err, got, wantChanged, want)
		}
	}
}

func TestEditFile_LeavesUneditableFileUnchanged(t *testing.T) {
	for _, text := range []string{"ip: [", "ip:\n- >-\n  10.0.0.1\n- 10.0.0.2\n"} {
		path := filepath.Join(t.TempDir(), "config.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := EditFile(path, Edits{"ip": mustParse(t, "10.0.0.0/24=10.1.0.0/24").Translate})
		if got, _ := os.ReadFile(path); err == nil || string(got) != text {
			t.Errorf("got %q, %v, want an error and %q", got, err, text)
		}
	}
}
