package guard

import (
	"log/slog"
	"net/netip"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedPolicies_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		g := &Guard{cfg: Config{File: host.NodeDir + "/policies.json", Log: slog.Default()}, changed: make(chan struct{}), podIPsByUID: map[string][]netip.Addr{}}
		g.loadStateFile()
		host.WantWhole(host.Read(g.cfg.File), g.state)
	})
}
