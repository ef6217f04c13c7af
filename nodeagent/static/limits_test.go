package static

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestParse_RefusesAliasesPastTheLimit(t *testing.T) {
	text := []byte("apiVersion: v1\nkind: Pod\n" + testyaml.Aliases())
	testalloc.WantRefusal(t, testyaml.Expands, 16, func() error { _, err := Parse(text, "a.yaml", "node"); return err })
}
