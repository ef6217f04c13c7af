package podfence

import (
	"log/slog"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedState_OpensWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		m := &Manager{cfg: Config{StateDir: host.NodeDir + "/fencing", RuntimeDir: host.Root + "/run/noded-fencing", Logger: slog.Default()}}
		state, pods := m.load()
		host.WantWhole(host.Read(m.statePath()), state)
		host.WantWhole(host.Read(m.recordsPath()), savedRecords{Format: 1, Pods: pods})
	})
}
