package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedRecords_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		for key, value := range host.Values(leasePrefix) {
			var r record
			host.Must(decode(key, value, &r, &r.Format))
			host.WantWhole(value, r)
		}
		var s settings
		value := host.Values(settingsKey)[settingsKey]
		host.Must(decode(settingsKey, value, &s, &s.Format))
		host.WantWhole(value, s)
	})
}
