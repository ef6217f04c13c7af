//go:build cluster

package backup

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	sb "github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	verifyLatest = "timeout 300 controld backup verify latest"
	// listScratch prints what a test restore has on a node.
	listScratch = "find /var/lib/noded/disks -maxdepth 1 -name '.gone-scratch-*'; grep noded-capture/mounts/scratch /proc/mounts || true"
	// resticWrapper runs a script in the target of each restore, after restic has filled it.
	resticWrapper = `cat >/usr/lib/tripod/restic.new <<'END'
#!/bin/sh
/usr/lib/tripod/restic.real "$@" || exit
case "$*" in *--dry-run*) ;; *" restore "*) cd /run/noded-capture/mounts/scratch && . /root/after-restore;; esac
END
chmod +x /usr/lib/tripod/restic.new; ln /usr/lib/tripod/restic /usr/lib/tripod/restic.real; mv /usr/lib/tripod/restic.new /usr/lib/tripod/restic`
)

// restoreSamples checks the rotation of test restores, their comparison, and that they leave nothing behind.
func (s site) restoreSamples(t *testing.T, d destination) {
	s.useDestination(t, d, noSchedule)
	s.deploy(t, "shop")
	s.worker.Run(t, "python3 /srv/files/files.py create "+s.mountPoint(t, "shop", "files-shop-0"))
	s.operator.Run(t, "kubectl -n shop exec shop-0 -- dd if=/dev/urandom of=/dev/raw bs=4096 count=9 conv=notrunc,fsync")
	s.writeRandom(t, 1)
	s.backUp(t)
	const listVolumes = "controld volume trash -o json; kubectl get pv -o name"
	volumes := s.operator.Run(t, listVolumes)
	var output string
	for range 3 {
		output += s.operator.Run(t, verifyLatest, "matches the set") + "\n"
	}
	t.Log(output)
	for _, pvc := range []string{writerPVC, "shop/files-shop-0", "shop/raw-shop-0"} {
		if !strings.Contains(output, "PVC "+pvc+" ") {
			t.Errorf("got no test restore of %s, want one of each volume", pvc)
		}
	}
	s.worker.AwaitEqual(t, listScratch, "")
	s.operator.AwaitEqual(t, listVolumes, volumes)
	s.deleteNamespace(t, "shop")

	s.worker.Run(t, resticWrapper)
	t.Cleanup(func() { s.worker.Run(t, "mv /usr/lib/tripod/restic.real /usr/lib/tripod/restic") })
	s.worker.Run(t, "echo 'time=$(stat -c %y random); printf changed | dd of=random conv=notrunc status=none; touch -d \"$time\" random' >/root/after-restore")
	expectExit(t, start(t, s.operator, verifyLatest)(), 2, "a restored file has other contents")
	s.awaitWarning(t, health.BackupNotVerified, writerPVC)
	s.worker.Await(t, "journalctl -q -u noded --grep 'a test restore failed'", "random")

	s.interruptSamples(t)
	s.awaitWarning(t, health.BackupNotVerified, writerPVC)
	s.worker.Run(t, "echo true >/root/after-restore")
	s.operator.Run(t, verifyLatest, "matches the set")
	s.awaitCleared(t, health.BackupNotVerified)
}

// interruptSamples ends a test restore in each way while its scratch volume is mounted.
func (s site) interruptSamples(t *testing.T) {
	s.worker.Run(t, "echo 'touch /root/restored; exec sleep 300' >/root/after-restore")
	for name, interrupt := range map[string]func(){
		"a cancellation":        func() { s.operator.Run(t, "controld backup cancel") },
		"a crash of noded":      func() { s.worker.Run(t, "systemctl kill --kill-whom main --signal KILL noded") },
		"a crash of the leader": func() { s.Leader(t).Run(t, "systemctl kill --signal KILL controld") },
	} {
		t.Log("interrupting a test restore with", name)
		s.worker.Run(t, "rm -f /root/restored")
		s.operator.Await(t, verifyLatest+" --no-wait")
		s.worker.Await(t, "test -e /root/restored; "+listScratch, ".gone-scratch-", "mounts/scratch")
		interrupt()
		s.worker.AwaitEqual(t, listScratch, "")
		s.awaitStatus(t, "the verification has ended", func(got sb.Status) bool { return got.Verify.Phase != sb.PhaseRunning })
	}
}
