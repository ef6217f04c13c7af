//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// runExpecting runs a script on a host, and checks its exit code and its output.
func runExpecting(t *testing.T, host int, script string, exitCode int, parts ...string) {
	t.Helper()
	out := in(t, host, "("+script+") 2>&1 && echo exit=0 || echo exit=$?")
	for _, part := range append(parts, fmt.Sprintf("exit=%d", exitCode)) {
		if !strings.Contains(out, part) {
			t.Fatalf("%s: got %q, want %q in it", script, out, part)
		}
	}
}

// A StatefulSet replaces a deleted PVC with an empty one. The old volume must not be confused with that.
func TestTrash_UndeleteBringsThePVCBack(t *testing.T) {
	whole(t)
	ns := namespace(t)
	apply(t, ns, strings.Replace(databaseManifest, "replicas: 2", "replicas: 1", 1))
	read := func() string {
		waitReady(t, ns, "app=db", 1)
		return kubectl(t, "-n", ns, "exec", "db-0", "--", "cat", "/data/id")
	}
	scale := func(replicas string) { kubectl(t, "-n", ns, "scale", "statefulset", "db", "--replicas="+replicas) }
	deleteClaim := func() (volume string) {
		volume = kubectl(t, "-n", ns, "get", "pvc", "data-db-0", "-o", "jsonpath={.spec.volumeName}")
		scale("0")
		kubectl(t, "-n", ns, "delete", "pvc", "data-db-0", "--timeout=2m")
		return volume
	}
	undelete := "controld volume undelete data-db-0 -n " + ns

	want := read()
	original := deleteClaim()
	runExpecting(t, 2, undelete, 0, original)
	scale("1")
	if got := read(); got != want {
		t.Fatalf("got %q, want the data %q", got, want)
	}

	deleteClaim()
	scale("1")
	read()
	runExpecting(t, 3, undelete, 1, "exists", "--volume "+original)
	replacement := deleteClaim()
	runExpecting(t, 3, undelete, 1, "more than one", original, replacement)
	runExpecting(t, 1, "controld volume trash -n "+ns, 0, original, replacement, "data-db-0")
	runExpecting(t, 1, undelete+" --volume "+original, 0)
	scale("1")
	if got := read(); got != want {
		t.Fatalf("got %q, want the data %q", got, want)
	}

	runExpecting(t, 1, "controld volume erase "+replacement, 1, "--yes")
	runExpecting(t, 1, "controld volume erase --yes "+original, 1, "has no volume")
	runExpecting(t, 1, "controld volume erase --yes "+replacement, 0, "Erased 1 volume")
	runExpecting(t, 1, "controld volume trash -n "+ns, 0, "No deleted volumes")
}

// trashNodeSetup gives the spare host's state and default pool a small disk.
const trashNodeSetup = `
truncate -s 600M /var/small.img
mkfs.ext4 -q -F /var/small.img
mkdir -p /small
mount -o loop /var/small.img /small
cp /etc/noded/noded.yaml /root/noded.yaml
cat >/etc/noded/noded.yaml <<END
stateDir: /small/noded
taints: ["small=yes:NoSchedule"]
evictionHard: {nodefs.available: 70Mi, imagefs.available: 50Mi}
END
cp /srv/images/client.tar /var/lib/noded/images/
`

func TestTrash_GivesItsSpaceToVolumesAndPods(t *testing.T) {
	whole(t)
	bootSpare(t)
	node := cluster.Host(spare)
	in(t, spare, trashNodeSetup)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(in(t, spare, "df -m /small; journalctl --no-pager -u noded -n 100"))
		}
		in(t, spare, smallNodeTeardown)
		kubectl(t, "delete", "node", node)
		whole(t)
	})
	in(t, spare, "noded join "+token(t, "node"))
	ns := namespace(t)
	run := func(name, volume, script string) {
		t.Helper()
		manifest(t, ns, smallNodePod(name, `terminationGracePeriodSeconds: 1, volumes: [{name: v, `+volume+`}],
 containers: [{name: c, image: "tripod.local/client:1", command: [sh, -c, '`+script+`; sync; touch /v/done; exec sleep 1000'],
 readinessProbe: {exec: {command: [test, -e, /v/done]}, periodSeconds: 1}, volumeMounts: [{name: v, mountPath: /v}]}]`))
		waitReady(t, ns, "app="+name, 1)
	}
	fill := func(name string) {
		t.Helper()
		manifest(t, ns, "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: "+name+"}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 130Mi}}}}")
		run(name, "persistentVolumeClaim: {claimName: "+name+"}", "dd if=/dev/urandom of=/v/data bs=1M count=85 || exit")
	}
	expectTrash := func(want string) {
		t.Helper()
		eventually(t, time.Minute, "the trash has "+want, func() error {
			if got := strings.Fields(in(t, 1, "controld volume trash -n "+ns+" | awk '/pvc-/ { print $2 }'")); strings.Join(got, " ") != want {
				return fmt.Errorf("got %v", got)
			}
			return nil
		})
	}
	for i, name := range []string{"a", "b", "c", "d"} {
		fill(name)
		kubectl(t, "-n", ns, "delete", "pod/"+name, "pvc/"+name, "--timeout=2m")
		expectTrash("a b c d"[:2*i+1]) // The fourth volume fits once the others have released their unwritten blocks.
	}
	fill("e")
	expectTrash("b c d")

	// The pod writes more than is free, slowly enough for the node to notice.
	run("scratch", "emptyDir: {}", "for i in $(seq 30); do dd if=/dev/zero of=/v/$i bs=1M count=4 || exit; sleep 1; done")
	expectTrash("c d")
	if got := kubectl(t, "-n", ns, "get", "pods", "-o", "jsonpath={..phase} {..restartCount}"); got != "Running Running 0 0" {
		t.Errorf("got the pods %q, want both running without a restart", got)
	}
	// The condition would last for five minutes.
	if got := kubectl(t, "get", "node", node, "-o", `jsonpath={.status.conditions[?(@.type=="DiskPressure")].status}`); got != "False" {
		t.Errorf("got DiskPressure=%s, want the trash to give way first", got)
	}
}
