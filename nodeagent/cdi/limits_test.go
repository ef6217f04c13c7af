package cdi

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestLoadFile_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, specSet{}.loadFile)
}
