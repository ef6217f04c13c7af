package signingkeys

import (
	"testing"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestAdd_RefusesFilesPastALimit(t *testing.T) {
	keys := Store{Root: t.TempDir()}
	testyaml.WantLargeFilesRefused(t, func(path string) error { _, err := keys.Add(path, supply.ApplicationScope); return err })
}
