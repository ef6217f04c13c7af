//go:build cluster

package ceph

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// guest is a virtual machine of test/harness/guest/host, by its number.
type guest int

// onGuests allows both guests, because a pod that only one node can run is exempt from fencing.
const onGuests = `nodeSelector: {guest: "yes"}`

func (g guest) Name() string {
	return strings.TrimSuffix(fmt.Sprint(bed.Fleet.Prefix, "vm", int(g)), "1")
}

// do runs test/harness/guest/host. Ceph is on the disk from the start, because installing it under emulation takes too long.
// A watchdog would reset a thawed guest before its old instance could write.
func (g guest) do(t *testing.T, args ...string) string {
	t.Helper()
	return bed.Local(t, fmt.Sprintf(`GUEST_NUMBER=%d GUEST_MEMORY=3G GUEST_DATA_DISK=6G GUEST_IMAGES=$TRIPOD_STATE/images/postgres.tar \
  GUEST_SETTINGS='{labels: {guest: "yes"}, fencing: {watchdog: none}}' \
  GUEST_PACKAGES='ceph-common ceph-fuse ceph-mon ceph-mgr ceph-mds ceph-osd ceph-volume' exec test/harness/guest/host "$@"`, g), args...)
}

func (g guest) run(t *testing.T, script string) string {
	t.Helper()
	return g.do(t, "in", "sh", "-euc", script)
}

func (g guest) up(t *testing.T) {
	t.Helper()
	bed.Local(t, `for image in web client; do cp -n .tripod/images/$image.tar "$TRIPOD_STATE/images"; done`)
	g.do(t, "up")
}

func testKernelClients(t *testing.T) {
	operator, g := bed.Host(1), guest(1)
	g.up(t)
	objects := []string{"pod/files", "pod/device", "pod/kernel", "pod/fuse", "pvc/files", "pvc/device", "pvc/both"}
	remove(t, objects...)
	device := strings.NewReplacer("volumeMounts", "volumeDevices", "mountPath", "devicePath").Replace(pod("device", "device", g, idle))
	bed.Apply(t, "default", claim("files", "replicated", "ReadWriteOnce", "64Mi", "")+pod("files", "files", g, idle)+
		claim("device", "replicated", "ReadWriteOnce", "64Mi", "volumeMode: Block,")+device+
		claim("both", "shared", "ReadWriteMany", "64Mi", "")+pod("kernel", "both", g, idle)+pod("fuse", "both", operator, idle))

	inPod(t, "kernel", "grep ' /volume ceph .*ms_mode=secure' /proc/mounts; echo from-the-kernel >/volume/text")
	inPod(t, "fuse", "grep from-the-kernel /volume/text")
	inPod(t, "device", "echo raw-data | dd of=/volume conv=fsync")
	operator.Run(t, "rbd export replicated/"+volumeOf(t, "device")+"/data - | head -c 8", "raw-data")
	inPod(t, "files", "grep '^/dev/rbd.* /volume ext4 ' /proc/mounts; echo kept >/volume/text")
	bed.Kubectl(t, "patch", "pvc", "files", "-p", `{"spec": {"resources": {"requests": {"storage": "256Mi"}}}}`)
	inPod(t, "files", "set -- $(df -Pm /volume | tail -n 1); test $2 -gt 200")
	if clients := operator.Run(t, "ceph config-key ls | grep -c "+g.Name()+"/"); clients != "3" {
		t.Errorf("got %s registered clients of the guest, want one for each volume", clients)
	}

	volume := volumeOf(t, "files")
	remove(t, "pod/files")
	operator.Await(t, "! ceph auth ls 2>&1 | grep client.tripod."+volume)
	bed.Apply(t, "default", pod("files", "files", g, idle))
	if got := inPod(t, "files", "cat /volume/text"); got != "kept" {
		t.Errorf("got %q after a new mount, want kept", got)
	}
	remove(t, objects...)
	operator.Await(t, "! ceph auth ls 2>&1 | grep "+g.Name())
	g.run(t, `test -z "$(find /sys/bus/rbd/devices /sys/kernel/debug/ceph -mindepth 1 -maxdepth 1)"`)
}

// testRBDFailover has a longer lease than testFailover, because emulation delays the renewals.
func testRBDFailover(t *testing.T) {
	operator := bed.Host(1)
	guest(1).up(t)
	guest(2).up(t)
	operator.Run(t, "controld fencing enable --lease-time 40s")
	writers := startDatabaseWith(t, 15*time.Second, "CLASS", "replicated", "# PLACEMENT", onGuests)
	for _, fault := range []struct{ inject, repair string }{{"cut", "heal"}, {"freeze", "thaw"}, {"kill", "up"}} {
		bed.AwaitFencingState(t, fencingapi.FencingArmed, guest(1).Name(), guest(2).Name())
		writers.WaitForProgress(t)
		uid, node, _ := strings.Cut(bed.Kubectl(t, "get", "pod", "db-0", "-o", "jsonpath={.metadata.uid} {.spec.nodeName}"), " ")
		old, victim := types.UID(uid), guest(1)
		if node != victim.Name() {
			victim = 2
		}
		bootID := victim.run(t, "cat /proc/sys/kernel/random/boot_id")
		began := time.Now()
		victim.do(t, fault.inject)
		first := writers.WaitForCommit(t, "a commit by a new instance", func(c pgwriters.Commit) bool { return c.At.After(began) && c.Instance != old })
		t.Logf("figure: RBD under emulation, %s: the database commits again after %.0f s", fault.inject, first.At.Sub(began).Seconds())
		if len(lastingBlocks(t, operator)) == 0 {
			t.Errorf("%s: the old client is not on the blocklist", fault.inject)
		}
		victim.do(t, fault.repair)
		bed.AwaitFencingState(t, fencingapi.FencingArmed, guest(1).Name(), guest(2).Name())
		awaitNoLastingBlocks(t, operator)
		if now := victim.run(t, "test ! -e /dev/rbd0; cat /proc/sys/kernel/random/boot_id"); fault.inject != "kill" && now != bootID {
			t.Errorf("%s: the host was reset", fault.inject)
		}
		writers.WaitForProgress(t)
		checkOldInstanceWroteNothing(t, old)
		writers.CheckNoRowLost(t, operator)
	}
	remove(t, "statefulset/db", "pvc/db")
	operator.Run(t, "controld fencing disable")
	guest(2).do(t, "down")
}

func testBlockDeviceOSD(t *testing.T) {
	operator, g := bed.Host(1), guest(1)
	g.up(t)
	add := "controld storage disk add --memory 1Gi " + g.Name()
	operator.ExpectFailure(t, add+" /dev/vda", "swap")
	operator.Run(t, add+" /dev/vdb", "The disk is in use")
	id := strings.TrimPrefix(g.run(t, "ls /var/lib/ceph/osd"), "ceph-")
	g.do(t, "reboot")
	testbed.Await(t, "the OSD runs after the reboot", func() error {
		_, err := bed.TryLocal(t.Context(), "test/harness/guest/host in systemctl is-active ceph-osd@"+id)
		return err
	})
	operator.Await(t, "controld storage disk list | grep "+g.Name(), "vdb", " up ")
	operator.Run(t, "controld storage disk remove "+id)
	g.run(t, "pvs /dev/vdb; ! systemctl is-active ceph-osd@"+id)
	g.do(t, "down")
	awaitCephHealthy(t)
}
