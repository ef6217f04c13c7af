package node

import (
	"encoding/json"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedAttachments_OpenWhole(t *testing.T) {
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		for _, file := range host.Glob(host.Root + runtimeDir + "/*.json") {
			var a attachment
			host.Must(json.Unmarshal(host.Read(file), &a))
			host.WantWhole(host.Read(file), a)
		}
	})
}
