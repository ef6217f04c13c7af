package volumes

import (
	"path/filepath"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedBindings_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		m := &Manager{root: host.NodeDir + "/pods"}
		for _, file := range host.Glob(host.NodeDir + "/pods/*/claims/data.json") {
			binding, ok := m.readCheckpoint(types.UID(filepath.Base(filepath.Dir(filepath.Dir(file)))), "data")
			if !ok {
				t.Errorf("got no binding from %s, want one", file)
			}
			host.WantWhole(host.Read(file), binding)
		}
	})
}
