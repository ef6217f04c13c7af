package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/test/harness/cephsite"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// stateDiskScript gives controld's state a sparse file system of its own, which the action full-disk fills. The supply
// needs 2 GiB to stay free, and snapshots need 1 GiB. The mount hides the directory that the package has created, so the
// script restores its owner and mode.
const stateDiskScript = "dir=" + driver.StateDir + `
truncate -s 4G $dir.img
mkfs.ext4 -q -m 0 -E lazy_itable_init=1,lazy_journal_init=1 $dir.img
echo "$dir.img $dir ext4 loop,noinit_itable 0 0" >>/etc/fstab
mkdir -p $dir; systemctl daemon-reload; mount $dir
systemd-tmpfiles --create --prefix $dir`

// backupScript takes the name of the peer that has the backup directory. Only steps start backups.
const backupScript = `
install -d -m 700 -o controld /var/backups/chaos
cat >>/etc/controld/controld.yaml <<END
backupDirectory: {peer: %s, path: /var/backups/chaos}
backupInterval: 744h
backupVerifyInterval: 0s
backupKeep: 2
END`

// applicationScript builds two versions of the packaged application.
const applicationScript = `for version in 1 2; do
  sed "s/VERSION/$version/" test/suites/chaos/application.yaml >"$TRIPOD_STATE/application.yaml"
  .tripod/bin/tripod-pack application --name chaos-shop --version $version --namespace chaos-shop --without-images \
    -o "$TRIPOD_FILES" "$TRIPOD_STATE/application.yaml"
done`

// runOnFleet starts a testbed with the schedule's hosts, and runs the schedule on it.
func runOnFleet(ctx context.Context, s schedule.Schedule) error {
	spec := testbed.Spec{
		Name: "chaos", Peers: s.Topology.Peers, Workers: s.Topology.Workers, Images: []string{"web", "client"}, FilesAt: "/srv/chaos",
		BeforeInstall: func(bed *testbed.Testbed) error { return preparePeers(ctx, bed) },
	}
	if s.Topology.Ceph {
		spec.Name, spec.BeforeBoot = "chaos-ceph", cephsite.BuildBundle
	}
	bed, err := testbed.Start(ctx, spec)
	if err != nil {
		return err
	}
	return runThenClose(bed.Close, func() error {
		if err := buildPackages(ctx, bed, s); err != nil {
			return err
		}
		if s.Topology.Ceph && !bed.Reused {
			if err := cephsite.Enable(bed); err != nil {
				return err
			}
		}
		d, err := driver.New(bed.Fleet, bed.Kubeconfig(), s.Topology)
		if err != nil {
			return err
		}
		return runAndReport(ctx, d, s)
	})
}

// runThenClose waits for run even after a signal, because run needs the hosts until it has saved their journals.
func runThenClose(closeTestbed func(failed bool) error, run func() error) error {
	err := run()
	return errors.Join(err, closeTestbed(err != nil))
}

func preparePeers(ctx context.Context, bed *testbed.Testbed) error {
	for _, peer := range bed.Peers() {
		if _, err := peer.Exec(ctx, nil, stateDiskScript); err != nil {
			return err
		}
	}
	first := bed.Host(driver.BackupPeer) // It creates the cluster, and the other peers inherit its settings.
	_, err := first.Exec(ctx, nil, fmt.Sprintf(backupScript, first))
	return err
}

// buildPackages also runs on a reused fleet, whose earlier schedules may have had no upgrade.
func buildPackages(ctx context.Context, bed *testbed.Testbed, s schedule.Schedule) error {
	if _, err := bed.TryLocal(ctx, applicationScript); err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Steps, func(step schedule.Step) bool { return step.Action == "upgrade" }) {
		return nil
	}
	return bed.Stream(ctx, `[ -e "$TRIPOD_FILES/upgrade.tar" ] || exec test/fleet/upgrade-bundle "$TRIPOD_FILES/upgrade.tar"`)
}
