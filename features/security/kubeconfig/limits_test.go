package kubeconfig

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestRenewFile_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, func(path string) error { _, err := new(Peer).renewFile(path, time.Now(), renewalPolicy{}); return err })
}
