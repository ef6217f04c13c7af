//go:build cluster

package readdress

import (
	"context"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const otherSubnet = "198.51.100"

var (
	bed *testbed.Testbed
	// boundPeer and worker have their addresses in their configuration files.
	boundPeer, worker testbed.Host
)

func TestMain(m *testing.M) {
	// The worker starts bare, because its addresses must be configured before it joins.
	spec := testbed.Spec{Name: "sitemove", Peers: 3, Bare: 1, Images: []string{"web"}, BeforeBoot: prepareFiles}
	testbed.Main(m, spec, func(b *testbed.Testbed) { bed, boundPeer, worker = b, b.Host(3), b.Host(4) })
}

func prepareFiles(b *testbed.Testbed) error {
	return b.Stream(context.Background(), `cp test/fleet/noded.yaml test/suites/readdress/testdata/workloads.yaml "$TRIPOD_FILES"
		packaging/images/build "$TRIPOD_FILES" postgres`)
}

// subnetOf returns the first three octets of the host's address.
func subnetOf(h testbed.Host) string { return h.Addr()[:strings.LastIndexByte(h.Addr(), '.')] }

// awaitFromOutside repeats a command on the switch until it succeeds.
func awaitFromOutside(t *testing.T, command ...string) {
	t.Helper()
	testbed.Await(t, strings.Join(command, " "), func() error {
		_, err := bed.Fleet.Run(t.Context(), command...)
		return err
	})
}

// powerOffAndShip powers the site off, and configures its hosts for another subnet.
func powerOffAndShip(t *testing.T, subnet string) {
	t.Helper()
	bed.Host(1).Run(t, "controld poweroff --yes --deadline 3m")
	for _, h := range bed.Hosts() {
		h.AwaitOff(t)
		moveHost(t, h, subnet)
	}
}

func boot(t *testing.T, hosts ...testbed.Host) {
	t.Helper()
	t.Logf("booting the hosts %v", hosts)
	for _, h := range hosts {
		h.Start(t)
	}
}
