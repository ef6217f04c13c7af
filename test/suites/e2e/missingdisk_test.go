//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A host's disk may be unmounted or replaced at boot. Logs, status commands and events must all say what is missing and
// what to do. No empty replacement is created, and the data returns with the disk.
func TestMissingDisk_ReportedAndRecovered(t *testing.T) {
	const host = 1
	reserveHost(t, host)
	ns := namespace(t)
	apply(t, ns, strings.Replace(databaseManifestOnHost(host), "replicas: 2", "replicas: 1", 1))
	waitReady(t, ns, "app=db", 1)
	id := kubectl(t, "-n", ns, "exec", "db-0", "--", "cat", "/data/id")
	wantOutput := func(what string, ask func() (string, error), parts ...string) {
		t.Helper()
		eventually(t, time.Minute, what, func() error {
			out, _ := ask() // some fail, as they should
			for _, p := range parts {
				if !strings.Contains(strings.Join(strings.Fields(out), " "), p) {
					return fmt.Errorf("the output lacks %q: %s", p, out)
				}
			}
			return nil
		})
	}
	on := func(i int, script string) func() (string, error) {
		return func() (string, error) { return tryIn(i, "("+script+") 2>&1 || true") }
	}

	const off, back = "systemctl stop noded; mv /var/lib/noded /var/lib/away", "systemctl stop noded; rm -rf /var/lib/noded; mv /var/lib/away /var/lib/noded; systemctl start noded"
	t.Cleanup(func() {
		if _, err := tryIn(host, "[ ! -d /var/lib/away ] || { "+back+"; }"); err != nil {
			t.Error(err)
		}
		whole(t)
	})
	token := strings.TrimSpace(in(t, leader(t), "controld token --role node -o token"))
	in(t, host, off+"; mkdir /var/lib/noded; systemctl start --no-block noded")
	for what, script := range map[string]string{"noded's journal": "journalctl -q -u noded -n 20", "its status": "noded status", "joining": "noded join " + token} {
		wantOutput(what, on(host, script), "is node "+cluster.Host(host), "mount the disk")
	}
	in(t, host, "rmdir /var/lib/noded; ln -s /mnt/disk/noded /var/lib/noded")
	for what, script := range map[string]string{"the status with a link": "noded status", "joining with a link": "noded join " + token} {
		wantOutput(what, on(host, script), "is a link to /mnt/disk/noded")
	}
	in(t, host, back)
	whole(t)

	kubectl(t, "-n", ns, "scale", "statefulset", "db", "--replicas=0")
	kubectl(t, "-n", ns, "wait", "--for=delete", "pod/db-0", "--timeout=2m")
	volume := strings.TrimSpace(kubectl(t, "-n", ns, "get", "pvc", "data-db-0", "-o", "jsonpath={.spec.volumeName}"))
	in(t, host, "mv /var/lib/noded/disks/volumes/"+volume+" /var/lib/noded/missed")
	kubectl(t, "-n", ns, "scale", "statefulset", "db", "--replicas=1")
	missed := "volume default/" + volume + " is not on node " + cluster.Host(host)
	wantOutput("the pod's event", func() (string, error) { return tryKubectl("-n", ns, "get", "events") }, missed, "mount the disk")
	wantOutput("noded status", on(host, "noded status"), missed)
	wantOutput("why pvc", on(leader(t), "controld why pvc "+ns+"/data-db-0"), missed, "delete the PVC and its pod")
	wantOutput("why pod", on(leader(t), "controld why pod "+ns+"/db-0"), missed)
	in(t, host, "mv /var/lib/noded/missed /var/lib/noded/disks/volumes/"+volume)
	waitReady(t, ns, "app=db", 1)
	if got := kubectl(t, "-n", ns, "exec", "db-0", "--", "cat", "/data/id"); got != id {
		t.Errorf("the pod has %q, had %q", got, id)
	}
	wantOutput("noded status, with the volume back", on(host, "noded status"), "all is well")
}
