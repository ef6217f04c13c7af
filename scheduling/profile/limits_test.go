package profile

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestLoadFile_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, func(path string) error { _, err := LoadFile(path); return err })
}
