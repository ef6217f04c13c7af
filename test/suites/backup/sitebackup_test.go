//go:build cluster

package backup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	recoveryKey = "/srv/files/recovery.key"
	// dataLabel marks the node on which all pods run.
	dataLabel = "example.com/data=true"
)

// site is the fleet with the roles of its hosts.
type site struct {
	*testbed.Testbed
	// operator is the peer that runs the commands, and worker is the node with the volumes.
	operator, worker testbed.Host
	// server is in no cluster. It runs the S3 and SFTP servers.
	server testbed.Host
	// diskPeer has the directory destination.
	diskPeer testbed.Host
}

func TestBackup_RestoresVolumesAndSite(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{Name: "site-backup", Peers: 3, Workers: 1, Spare: 1, Bare: 2, Images: []string{"client"}})
	s := site{Testbed: bed, operator: bed.Host(1), worker: bed.Host(4), server: bed.Host(6), diskPeer: bed.Host(2)}
	s.Local(t, `cp test/suites/backup/testdata/* "$TRIPOD_FILES"`)
	if !bed.Reused {
		s.operator.Run(t, "kubectl label node "+s.worker.Name()+" "+dataLabel)
		s.operator.Run(t, "controld recovery-key --yes --recovery-key-file /root/recovery.key")
		s.shareFile(t, "recovery.key", s.operator.Run(t, "cat /root/recovery.key"))
	}
	directory, sftp, s3 := directoryDestination{disk{s.diskPeer}}, sftpDestination{disk{s.server}, s}, s3Destination{disk{s.server}, s}
	stepWith := func(d destination, name string, run func(*testing.T, destination)) {
		s.step(t, name, func(t *testing.T) {
			s.useDestination(t, d, manualSettings)
			s.startWriter(t)
			run(t, d)
		})
	}
	faultSteps := func(name string, d destination) {
		stepWith(d, name+"-damage", s.damagePack)
		stepWith(d, name+"-full", s.fillDestination)
		stepWith(d, name+"-leader", s.killLeader)
		stepWith(d, name+"-noded", s.killNoded)
		stepWith(d, name+"-pvc", s.restorePVC)
	}

	stepWith(directory, "restic", s.readWithResticAlone)
	stepWith(directory, "files", s.fetchFiles)
	faultSteps("directory", directory)
	stepWith(directory, "sample", s.restoreSamples)
	stepWith(directory, "namespace", s.restoreNamespace)
	stepWith(directory, "old-name", s.restoreUnderOldName)
	stepWith(directory, "hooks", s.runHooks)
	stepWith(directory, "slow-hook", s.passSlowHook)
	stepWith(directory, "unsupported", s.reportUnsupportedVolume)
	stepWith(directory, "deletion", s.deleteDuringBackup)
	stepWith(directory, "opt-out", s.optOut)
	stepWith(directory, "gateway", s.checkNodeAccess)
	stepWith(directory, "cancel", s.cancelBackup)
	stepWith(directory, "interrupted-restore", s.interruptRestore)
	stepWith(directory, "power-cut", s.cutWorkerPower)
	stepWith(directory, "schedule", s.runSchedule)
	stepWith(directory, "retention", s.keepScheduledAndPinned)
	stepWith(directory, "new-cluster", s.continueAfterRestores)
	stepWith(directory, "switch-back", s.switchClaimBack)
	faultSteps("s3", s3)
	faultSteps("sftp", sftp)
	stepWith(sftp, "freeze", s.killNodedDuringFreeze)

	saved := s.step(t, "site-backup", func(t *testing.T) { s.backUpDatabase(t, sftp) })
	if saved {
		s.step(t, "trash", s.restoreDatabaseFromTrash)
	}
	if !saved || t.Failed() && cmp.Or(os.Getenv("KEEP"), "0") != "0" {
		t.Fatal("the steps after site-backup did not run, so the first cluster is left for the failed steps")
	}
	replacement := site{Testbed: bed, operator: bed.Host(7), worker: bed.Host(5), server: s.server}
	if replacement.step(t, "site-restore", func(t *testing.T) { replacement.restoreSite(t, sftp) }) {
		replacement.step(t, "site-check", replacement.checkRestoredSite)
		replacement.step(t, "site-application", replacement.upgradeApplication)
		replacement.step(t, "site-take-over", replacement.takeOverDestination)
	}
}

// step runs a subtest, and logs the cluster's state if it fails. That happens before the subtest's cleanup.
func (s site) step(t *testing.T, name string, run func(*testing.T)) bool {
	return t.Run(name, func(t *testing.T) {
		began := time.Now()
		defer func() {
			if t.Failed() {
				s.logState(t, began)
			}
		}()
		run(t)
	})
}

func (s site) logState(t *testing.T, since time.Time) {
	log := func(h testbed.Host, script string) {
		result, _ := h.Exec(t.Context(), nil, "timeout 20 "+script) // The output includes any error.
		t.Logf("%s: %s\n%s", h, script, result.Output())
	}
	for _, script := range []string{"controld status", "controld backup status -o json", "controld backup list", "kubectl get pods,pvc -A -o wide", "kubectl events -A | tail -n 20"} {
		log(s.operator, script)
	}
	for _, h := range s.Hosts() {
		if h.IsOn() {
			log(h, fmt.Sprintf("journalctl -q --since @%d -u controld -u noded -u 'backup-*' | tail -n 20", since.Unix()))
		}
	}
}

// shareFile writes a file that all hosts see in /srv/files, and that later runs on a kept fleet find.
func (s site) shareFile(t *testing.T, name, content string) {
	t.Helper()
	testbed.Must(t, os.WriteFile(filepath.Join(s.Files, name), []byte(content+"\n"), 0o600))
}
