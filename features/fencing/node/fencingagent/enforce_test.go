package fencingagent

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAgent_LostListOfPodsBlocksTheHostUntilDisarmed(t *testing.T) {
	withCluster(t, func(t *testing.T, n *node) {
		n.crash()
		must(t, os.WriteFile(filepath.Join(n.dir, workloadsFile), []byte(`{`), 0o600))
		n.locked(func() { n.controlPlaneDown = true })
		n.start()
		n.waitFor("the filter covers any storage", func() bool { return n.rules.WholeHost && n.rules.UnknownStorage })
		n.locked(func() { n.controlPlaneDown = false })
		n.waitFor("the lease is disarmed", func() bool { return !n.record.Armed && !n.rules.WholeHost })
	})
}
