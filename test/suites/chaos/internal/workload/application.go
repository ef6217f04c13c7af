package workload

import (
	"context"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
)

// InstallApplication installs a version of the packaged application on a peer. test/suites/chaos/fleet.go builds versions 1 and 2.
func InstallApplication(ctx context.Context, d *driver.Driver, peer int, version string) error {
	return d.RetryShell(ctx, peer, "dpkg --install /srv/chaos/chaos-shop_"+version+"_all.deb")
}
