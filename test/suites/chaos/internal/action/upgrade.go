package action

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// nextVersionSuffix ends the version of the packages that test/suites/chaos/fleet.go builds for the upgrade.
const nextVersionSuffix = "+next"

// upgradeTimeoutPerHost limits an upgrade or a rollback, which handles one host after the other.
const upgradeTimeoutPerHost = 5 * time.Minute

// nothingToRollBack is part of the error of `controld upgrade back` after a rollback has finished.
const nothingToRollBack = "there is no upgrade to roll back"

// upgrade upgrades the cluster. The bundle is added each time, because a restore may have rolled the supply back.
func (r *Runner) upgrade(ctx context.Context, _ schedule.Step) error {
	// The version is named, because an earlier step may have rolled it back.
	const script = `controld supply add /srv/chaos/upgrade.tar; installed=$(dpkg-query -W -f '${Version}' controld); ` +
		`controld upgrade --to "${installed%` + nextVersionSuffix + `}` + nextVersionSuffix + `"`
	if err := r.runUpgradeCommand(ctx, script); err != nil {
		return err
	}
	return r.checkVersions(ctx, true)
}

func (r *Runner) rollBack(ctx context.Context, _ schedule.Step) error {
	if err := r.runUpgradeCommand(ctx, "controld upgrade back"); err != nil {
		return err
	}
	return r.checkVersions(ctx, false)
}

// runUpgradeCommand runs a script, on one peer after the other, until it succeeds.
func (r *Runner) runUpgradeCommand(ctx context.Context, script string) error {
	attempts := 0
	return driver.RetryCommandFor(ctx, time.Duration(r.driver.Hosts())*upgradeTimeoutPerHost, func(ctx context.Context) error {
		err := r.driver.Shell(ctx, attempts%r.driver.Peers+1, script)
		attempts++
		// The command only watches. The cluster may have finished the rollback after an accident ended an earlier attempt.
		if err != nil && attempts > 1 && strings.Contains(err.Error(), nothingToRollBack) {
			return nil
		}
		return err
	})
}

// checkVersions returns an error unless every daemon's package has the wanted version. It waits for hosts that are off.
func (r *Runner) checkVersions(ctx context.Context, wantNext bool) error {
	for _, host := range r.driver.AllHosts() {
		for _, daemon := range r.driver.Daemons(host) {
			var version string
			err := driver.Retry(ctx, func(ctx context.Context) (err error) {
				version, err = r.driver.Sh(ctx, host, "dpkg-query --show --showformat='${Version}' "+daemon)
				return err
			})
			if err != nil {
				return err
			}
			if strings.HasSuffix(version, nextVersionSuffix) != wantNext {
				return fmt.Errorf("the upgrade or rollback succeeded, but host %d has %s %s", host, daemon, version)
			}
		}
	}
	return nil
}
