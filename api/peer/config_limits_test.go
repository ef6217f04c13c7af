package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestLoadConfig_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, func(path string) error { _, err := LoadConfig(path); return err })
}
