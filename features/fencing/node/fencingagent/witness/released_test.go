package witness

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedState_OpensWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		file := host.NodeDir + "/fencing/witness.json"
		stored := host.Read(file)
		w, err := Open(file, func() time.Duration { return 0 })
		host.Must(err)
		host.WantWhole(stored, stateFile{Format: 1, WitnessState: w.saved})
	})
}
