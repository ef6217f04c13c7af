package config

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestLoad_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, func(path string) error { _, err := Load(path, false); return err })
}
