package action

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/chaos/internal/testbed"
)

// nextSuffix ends the version of the packages that test/chaos/run builds for the upgrade.
const nextSuffix = "+next"

// upgradeLimitPerHost limits an upgrade or a rollback, which handles one host after the other.
const upgradeLimitPerHost = 5 * time.Minute

// upgrade upgrades the cluster. The bundle is added each time, because a restore may have rolled the supply back.
func (r *Runner) upgrade(ctx context.Context, _ schedule.Step) error {
	return r.runUpgradeCommand(ctx, "controld supply add /srv/chaos/upgrade.tar; controld upgrade", true)
}

func (r *Runner) rollBack(ctx context.Context, _ schedule.Step) error {
	return r.runUpgradeCommand(ctx, "controld upgrade back", false)
}

// runUpgradeCommand runs a script, on one peer after the other, until it succeeds. Then every host must have the wanted version.
func (r *Runner) runUpgradeCommand(ctx context.Context, script string, wantNext bool) error {
	peer := 0
	return testbed.RetryCommandFor(ctx, time.Duration(r.bed.Hosts())*upgradeLimitPerHost, func(ctx context.Context) error {
		peer = peer%r.bed.Peers + 1
		if err := r.bed.Shell(ctx, peer, script); err != nil {
			return err
		}
		for _, host := range r.bed.AllHosts() {
			version, err := r.bed.In(ctx, host, "dpkg-query", "--show", "--showformat=${Version}", "noded")
			if err != nil {
				return err
			}
			if strings.HasSuffix(version, nextSuffix) != wantNext {
				return fmt.Errorf("%w: %q succeeded, but host %d has noded %s", testbed.ErrFinal, script, host, version)
			}
		}
		return nil
	})
}
