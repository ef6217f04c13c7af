package minorupgrade

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedRecords_OpenWhole(t *testing.T) {
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		testrelease.WantRecordsWhole[peerReport](host, reportsPrefix)
	})
}
