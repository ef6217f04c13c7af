//go:build cluster

package ceph

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// testRestore restores a snapshot in which the database is on another host, and which lacks a later volume.
func testRestore(t *testing.T) {
	operator := bed.Host(1)
	writers := startDatabase(t)
	first, oldHost := instance(t, operator)
	operator.Run(t, "rm -f /root/snapshot.db; controld snapshot save /root/snapshot.db")
	operator.Run(t, "kubectl cordon "+oldHost.Name()+"; kubectl delete pod db-0")
	writers.WaitForCommit(t, "a commit on another host", func(c pgwriters.Commit) bool { return c.Instance != first })
	operator.Run(t, "kubectl uncordon "+oldHost.Name())
	later := newWitness(t, "later", operator)

	operator.Run(t, "controld snapshot restore --yes /root/snapshot.db")
	bed.AwaitHealthy(t)
	operator.Run(t, "kubectl get pvc later", "Bound")
	inPod(t, "db-0", "true")
	writers.WaitForProgress(t)
	writers.CheckNoRowLost(t, operator)

	later.check(t, bed.Host(2))
	later.remove(t)
	awaitNoLastingBlocks(t, operator)
	remove(t, "statefulset/db", "pvc/db")
}

// updateScript builds a bundle with a newer version of a package that every host has.
const updateScript = `
work=$TRIPOD_FILES/update; rm -rf "$work"; mkdir -p "$work/package/DEBIAN"
for version in 1 2; do
  printf 'Package: site-motd\nVersion: %s.%s\nArchitecture: all\nMaintainer: Tripod maintainers <maintainers@tripod-cluster.invalid>\nDescription: test package\n' "$1" $version >"$work/package/DEBIAN/control"
  dpkg-deb --build "$work/package" "$work/site-motd_$version.deb"
done
.tripod/bin/tripod-pack bundle --key "$(packaging/signing-key)" -o "$work/bundle.tar" "$work/site-motd_2.deb"`

// writerScript counts its own failed writes in the volume, where they outlast the pod.
const writerScript = `while sleep 0.2; do { echo $HOSTNAME >>/volume/$HOSTNAME && sync /volume/$HOSTNAME && cat /volume/writer-* >/dev/null; } 2>>/tmp/errors ||
 { echo I/O error; cat /tmp/errors >>/volume/errors; }; done`

func testSystemUpgrade(t *testing.T) {
	operator := bed.Host(1)
	bed.Local(t, updateScript, operator.Run(t, "date +%s"))
	manifest := claim("team", "shared", "ReadWriteMany", "1Gi", "")
	for _, h := range bed.Hosts() {
		h.Run(t, "dpkg -i /srv/files/update/site-motd_1.deb")
	}
	manifest += fmt.Sprintf(`---
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: writer}, spec: {selector: {matchLabels: {app: writer}}, template: {metadata: {labels: {app: writer}}, spec: {
 terminationGracePeriodSeconds: 1, volumes: [{name: v, persistentVolumeClaim: {claimName: team}}],
 containers: [{name: c, image: "tripod.local/postgres:1", command: [sh, -c, '%s'], volumeMounts: [{name: v, mountPath: /volume}]}]}}}}
`, writerScript)
	bed.Apply(t, "default", manifest)
	bed.Kubectl(t, "rollout", "status", "daemonset/writer")
	bootIDs := map[testbed.Host]string{}
	for _, h := range bed.Hosts() {
		bootIDs[h] = h.Run(t, "cat /proc/sys/kernel/random/boot_id")
	}
	operator.Run(t, "controld supply add /srv/files/update/bundle.tar; systemd-run --quiet controld upgrade --system")
	// A host of the fleet stays off when it reboots.
	testbed.Await(t, "all hosts have rebooted", func() error {
		var waiting []string
		for _, h := range bed.Hosts() {
			if !h.IsOn() {
				h.Start(t)
			}
			if now, err := h.Try("cat /proc/sys/kernel/random/boot_id"); err != nil || now == bootIDs[h] {
				waiting = append(waiting, h.Name())
			}
		}
		if len(waiting) > 0 {
			return fmt.Errorf("%v remain", waiting)
		}
		return nil
	})
	operator.Await(t, "controld upgrade status", "done")
	bed.Kubectl(t, "rollout", "status", "daemonset/writer")
	if logs := bed.Kubectl(t, "logs", "--selector=app=writer", "--tail=-1"); logs != "" {
		t.Errorf("the pods have logged %q", logs)
	}
	if got := inPod(t, "daemonset/writer", "cat /volume/errors 2>/dev/null || true; ls /volume"); strings.Contains(got, "error") || strings.Count(got, "writer-") < 3 {
		t.Errorf("the volume has\n%s\nwant a file of each pod and no errors", got)
	}
	remove(t, "daemonset/writer", "pvc/team")
	awaitCephHealthy(t)
}

// testOutage cuts the power of two hosts, and then of the third.
func testOutage(t *testing.T) {
	survivor := bed.Host(1)
	writers, w := startDatabase(t), newWitness(t, "outage", survivor)
	file := survivor.Run(t, "findmnt -rn -o TARGET | grep "+volumeOf(t, w.name)+"/mount | head -n 1") + "/during-outage"
	for _, h := range bed.Hosts()[1:] {
		h.Kill(t)
	}
	survivor.Run(t, "systemd-run --unit waiting-write --property RemainAfterExit=yes dd if=/dev/zero of="+file+" count=1 conv=fsync")
	survivor.Await(t, "! controld status", "do not answer, so volumes on Ceph wait")
	survivor.AwaitEqual(t, "systemctl show --value -p SubState waiting-write", "running")
	bed.Host(2).Start(t)
	survivor.AwaitEqual(t, "systemctl show --value -p SubState waiting-write", "exited")
	survivor.Run(t, "systemctl stop waiting-write")
	bed.Host(3).Start(t)
	writers.WaitForProgress(t)

	for _, h := range bed.Hosts() {
		h.Kill(t)
	}
	for _, h := range bed.Hosts() {
		h.Start(t)
	}
	bed.AwaitHealthy(t)
	writers.WaitForProgress(t)
	writers.CheckNoRowLost(t, survivor)
	w.check(t, bed.Host(2))
	w.remove(t)
	remove(t, "statefulset/db", "pvc/db")
	awaitCephHealthy(t)
}

// testNodedRestart stops noded while it waits to unmount a volume. A thread that waits for ceph-fuse could not be killed.
func testNodedRestart(t *testing.T) {
	h := bed.Host(1)
	w := newWitness(t, "restart", h)
	for _, other := range bed.Hosts()[1:] {
		other.Run(t, "systemctl stop ceph.target")
	}
	h.Await(t, "! controld storage", "do not answer")
	h.Run(t, "kubectl delete pod --wait=false "+w.name)
	h.Await(t, `journalctl -u noded --since -5m | grep "`+volumeOf(t, w.name)+` is still writing to Ceph"`)
	h.Run(t, "systemctl stop noded")
	if result := h.Run(t, "systemctl show --value -p Result noded"); result != "success" {
		t.Errorf("noded has stopped with the result %s, want success", result)
	}
	h.Run(t, "systemctl start noded")
	for _, other := range bed.Hosts()[1:] {
		other.Run(t, "systemctl start ceph.target")
	}
	w.check(t, bed.Host(2))
	w.remove(t)
	awaitCephHealthy(t)
}

// testFullCluster fills the disks with a volume that is larger than they are.
func testFullCluster(t *testing.T) {
	operator := bed.Host(1)
	w := newWitness(t, "full", operator)
	remove(t, "pod/filler", "pvc/filler")
	bed.Apply(t, "default", claim("filler", "shared", "ReadWriteOnce", "1Ti", "")+pod("filler", "filler", bed.Host(2), idle))
	// Lower limits spare this machine from writing 15 GiB.
	operator.Run(t, "ceph osd set-nearfull-ratio 0.14; ceph osd set-backfillfull-ratio 0.15; ceph osd set-full-ratio 0.16")
	inPod(t, "filler", "{ while dd if=/dev/zero of=/volume/data bs=1M count=32 oflag=append conv=notrunc,fsync; do :; done; touch /tmp/ended; } >/tmp/log 2>&1 &")
	operator.Await(t, "! controld status", "volumes on Ceph wait", "OSD_FULL")
	operator.Run(t, "ceph osd set-full-ratio 0.95; ceph osd set-backfillfull-ratio 0.9; ceph osd set-nearfull-ratio 0.85")
	remove(t, "pod/filler", "pvc/filler")
	w.check(t, bed.Host(3))
	w.remove(t)
	awaitCephHealthy(t)
}
