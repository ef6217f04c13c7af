package inventory

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestRead_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantLargeFilesRefused(t, func(path string) error { _, err := Read(path); return err })
}
