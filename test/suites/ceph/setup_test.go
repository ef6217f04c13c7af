//go:build cluster

package ceph

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/cephsite"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func testEnable(t *testing.T) {
	operator := bed.Host(1)
	operator.Run(t, "controld storage; ! kubectl get csinodes -o yaml | grep ceph", "has no Ceph")
	operator.ExpectFailure(t, cephsite.EnableCommand(bed), "nothing was changed", "of memory that no pod has requested")
	operator.Run(t, "! command -v ceph")
	for _, h := range bed.Hosts() {
		h.Run(t, cephsite.RaiseMemoryScript)
		operator.AwaitEqual(t, "kubectl get node -o jsonpath={.status.capacity.memory} "+h.Name(), cephsite.Memory)
	}
	t.Log(operator.Run(t, cephsite.EnableCommand(bed)))
	operator.Run(t, cephsite.AdaptScript)
	operator.ExpectFailure(t, "controld storage", "volumes on Ceph wait")

	bed.Host(2).Run(t, "truncate -s 5G /root/used /root/raw; mkfs.ext4 -q -L photos /root/used; echo data | dd of=/root/raw conv=notrunc status=none")
	add := "controld storage disk add --memory 1Gi " + bed.Host(2).Name()
	operator.ExpectFailure(t, add+" /root/used", "ext4 with the label photos")
	operator.ExpectFailure(t, add+" /root/raw", "data without a known signature")
	operator.ExpectFailure(t, add+" /dev/missing", "there is no disk")
	// The preflight check recognizes only the directories that belong to root alone.
	bed.Host(2).Run(t, "install -d -m 700 /var/tmp/closed; truncate -s 5G /var/tmp/closed/disk")
	operator.ExpectFailure(t, add+" /var/tmp/closed/disk", "nothing was changed", "cannot enter /var/tmp/closed")
	bed.Host(2).Run(t, "chown nobody /var/tmp/closed")
	operator.ExpectFailure(t, add+" /var/tmp/closed/disk", "Permission denied")
	if left := bed.Host(2).Run(t, "rm -r /var/tmp/closed; ceph osd ls; ls /var/lib/ceph/osd"); left != "" {
		t.Errorf("got the OSDs %q after a failed attempt, want none", left)
	}
	operator.Run(t, "ceph osd new $(cat /proc/sys/kernel/random/uuid)") // A power cut during an attempt leaves this.
	operator.Await(t, "controld storage disk remove 0")
	bed.Host(2).Run(t, "wipefs /root/used; rm /root/used /root/raw", "photos")
	for _, h := range bed.Hosts() {
		testbed.Must(t, cephsite.AddDisk(h, "first"))
	}
	operator.ExpectFailure(t, add+" "+cephsite.DiskDir+"/first", "ceph_bluestore")
	operator.Run(t, cephsite.EnableCommand(bed)) // A repeated command changes nothing.
	awaitCephHealthy(t)
	t.Log(operator.Run(t, "controld storage"))
	operator.Run(t, "kubectl get storageclasses", "local (default)", "replicated", "shared")
	for _, h := range bed.Hosts() {
		testbed.Await(t, "the reservation of "+h.Name(), func() error {
			node, err := bed.Client(t).CoreV1().Nodes().Get(t.Context(), h.Name(), getOptions)
			if err == nil && node.Status.Allocatable.Memory().Value() > 3<<30 {
				err = fmt.Errorf("got %v of allocatable memory, want at most 3Gi of 7Gi", node.Status.Allocatable.Memory())
			}
			return err
		})
	}
	bed.AwaitHealthy(t)
}

// diskOn returns the ID of a host's only disk.
func diskOn(t *testing.T, h testbed.Host) string {
	t.Helper()
	return strings.TrimPrefix(h.Run(t, "ls /var/lib/ceph/osd"), "ceph-")
}

func testReplaceDisk(t *testing.T) {
	operator, h := bed.Host(1), bed.Host(3)
	w := newWitness(t, "disk", operator)
	failed := diskOn(t, h)
	operator.ExpectFailure(t, "controld storage disk remove "+failed, "add the new disk first")
	h.Run(t, "systemctl stop ceph-osd@"+failed+"; : >"+cephsite.DiskDir+"/first")
	operator.Await(t, "! controld status", "OSD_DOWN")
	operator.ExpectFailure(t, "controld upgrade --system --check", "too few current copies")
	testbed.Must(t, cephsite.AddDisk(h, "second"))
	t.Log(operator.Run(t, "controld storage disk remove "+failed))
	awaitCephHealthy(t)
	// Without another disk, every read and write needs the new one.
	bed.Host(2).Run(t, "systemctl stop ceph-osd.target")
	w.check(t, bed.Host(2))
	bed.Host(2).Run(t, "systemctl start ceph-osd.target")
	w.remove(t)
	awaitCephHealthy(t)
}

// testReconnect also shows that a user with the manual's capabilities is enough.
func testReconnect(t *testing.T) {
	operator := bed.Host(1)
	w := newWitness(t, "reconnect", operator)
	operator.ExpectFailure(t, "controld storage disconnect", "delete the PVCs and PVs")
	operator.Run(t, `ceph auth get-or-create client.tripod mon 'allow *' mgr 'allow rw' osd 'profile rbd pool=replicated' -o /root/keyring`)
	connect := "controld storage connect --keyring /root/keyring --pool replicated " + bed.Host(2).Addr()
	operator.ExpectFailure(t, connect+" --file-system other", "there is no file system")
	operator.ExpectFailure(t, connect, "delete the PVCs and PVs")
	operator.Run(t, "ceph config rm mon mon_osd_blocklist_default_expire")
	const fix = "ceph config set mon mon_osd_blocklist_default_expire 2592000"
	operator.ExpectFailure(t, connect+" --file-system shared", "nothing was changed", "for only 60 minutes", fix)
	operator.Run(t, fix+"; "+connect+" --file-system shared")
	w.check(t, bed.Host(2))
	w.remove(t)
	remove(t, "statefulset/db", "pvc/db")
	operator.Await(t, "controld storage disconnect")
	operator.Run(t, "! kubectl get storageclasses | grep ceph; controld storage", "has no Ceph")
	operator.Run(t, "! ceph auth ls 2>&1 | grep ^client.tripod-")
	operator.ExpectFailure(t, cephsite.EnableCommand(bed), "use that cluster with `controld storage connect`")
	operator.Run(t, connect+" --file-system shared")
	newWitness(t, "reconnect", operator).remove(t)
	checkBlockVolumeLifecycle(t)
}
