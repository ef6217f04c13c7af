package services

import (
	"net/netip"
	"testing"

	"github.com/tripod-cluster/tripod/internal/host/statefile"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedAddresses_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		file := host.NodeDir + "/announced.json"
		addresses, err := statefile.Read[map[netip.Addr]string](file)
		host.Must(err)
		host.WantWhole(host.Read(file), addresses)
	})
}
