package fencingagent

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedState_OpensWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		dir := host.Root + "/run/noded-fencing"
		lease, workloads := loadState(dir)
		host.WantWhole(host.Read(dir+"/lease.json"), stateFile{Format: 1, State: lease})
		host.WantWhole(host.Read(dir+"/workloads.json"), stateFile{Format: 1, State: workloads})
	})
}
