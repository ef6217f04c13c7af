//go:build cluster

package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const guestManifest = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: guest}
spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: guest}
spec:
  nodeSelector: {kubernetes.io/hostname: %s}
  tolerations: [{key: guest, operator: Exists}]
  containers: [{name: web, image: "tripod.local/web:1", volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: guest}}]
`

// TestGuest measures the default pool of a node with Debian's kernel, whose device mapper takes snapshots on ext4.
func TestGuest(t *testing.T) {
	const mib = 500
	bed := newSite(t, "web", "client") // The guest's disk has both.
	h := bed.Host(1)
	t.Cleanup(func() {
		_, err := bed.TryLocal(context.Background(), "test/harness/guest/host down")
		testbed.Must(t, err)
	})
	// Emulating some instructions, such as those of AES-GCM, takes a hundred times as long as others.
	bed.Local(t, "GUEST_VIRTUAL_TIME=1 test/harness/guest/host up")
	inGuest := func(script string) string { return bed.Local(t, `test/harness/guest/host in sh -euc "$1"`, script) }
	bed.Apply(t, "default", fmt.Sprintf(guestManifest, bed.Fleet.Prefix+"vm"))
	h.Run(t, "kubectl wait --for=condition=Ready --timeout=4m pod/guest")
	if got := inGuest("findmnt -no FSTYPE -T /var/lib/noded/disks"); got != "ext4" {
		t.Fatalf("got a pool on %s, want ext4", got)
	}
	dir := testbed.Quote(inGuest("findmnt -rno TARGET | grep -m1 '/globalmount$'"))

	data, err := os.Create(filepath.Join(t.TempDir(), "data"))
	testbed.Must(t, err)
	defer data.Close()
	_, err = io.Copy(data, volumeData(mib<<20))
	testbed.Must(t, err)
	bed.Local(t, `test/harness/guest/host in sh -euc "$1" <"$2"`, "cd "+dir+"; split -b 10M - file-", data.Name())

	uptime := func() float64 {
		seconds, err := strconv.ParseFloat(inGuest("cut -d' ' -f1 /proc/uptime"), 64)
		testbed.Must(t, err)
		return seconds
	}
	measure := func(backup func()) float64 {
		inGuest("sync; find " + dir + " /var/lib/noded/disks -type f " + dropFromCache)
		start := uptime()
		backup()
		return uptime() - start
	}
	plainTime := measure(func() { inGuest("cd " + dir + "; " + plainScript) })
	inGuest("rm -r /var/backups/plain")
	var set sitebackup.SetInfo
	ourTime := measure(func() { set = createSet(t, h) })
	wantSaved(t, set, sitebackup.MethodSnapshot, mib<<20)
	got := h.Run(t, "controld backup get "+set.ID+" /file-aa -n default --pvc guest -o - | sha256sum")
	if want := inGuest("sha256sum <" + dir + "/file-aa"); got != want {
		t.Errorf("got a file with the hash %s from the backup, want %s", got, want)
	}
	name := fmt.Sprintf("%d MiB on ext4, with a snapshot: ", mib)
	publish(t, "backup-guest", []figure.Figure{
		figure.Less(name+"first backup", "s", ourTime, plainTime), figure.Alone(name+"freeze", "s", set.Volumes[0].PauseSeconds),
	})
}
