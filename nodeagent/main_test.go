package nodeagent

import (
	"testing"

	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

// Removing a pod's directory needs the privilege to mount.
func TestMain(m *testing.M) { mountstest.Main(m) }
