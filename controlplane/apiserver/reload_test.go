package apiserver_test

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestReload_FilePastALimitDoesNotReachUpstream(t *testing.T) {
	for _, file := range start(t).server.ReloadedFiles() {
		replace := func(content []byte) {
			if err := os.WriteFile(file.Source+".next", content, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Rename(file.Source+".next", file.Source); err != nil {
				t.Fatal(err)
			}
		}
		valid, err := os.ReadFile(file.Source)
		if err != nil {
			t.Fatal(err)
		}
		replace([]byte(testyaml.Aliases()))
		if _, err := file.Update(); err == nil || !strings.Contains(err.Error(), testyaml.Expands) {
			t.Errorf("%s: got %v, want a refusal with %q", file.Source, err, testyaml.Expands)
		}
		if got, err := os.ReadFile(file.Upstream); err != nil || !bytes.Equal(got, valid) {
			t.Errorf("%s: got %d bytes and %v from the file that upstream reads, want the previous configuration", file.Source, len(got), err)
		}
		replace(valid)
	}
}
