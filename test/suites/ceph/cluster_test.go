//go:build cluster

package ceph

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/cephsite"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

var bed *testbed.Testbed

func TestCeph(t *testing.T) {
	bed = testbed.New(t, testbed.Spec{Name: "ceph", Peers: 3, Images: []string{"postgres"}, BeforeBoot: cephsite.BuildBundle, WaitLimit: 5 * time.Minute})
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"enable", testEnable},
		{"volumes", testVolumes},
		{"backup", testBackup},
		{"failover", testFailover},
		{"taint", testOutOfServiceTaint},
		{"restore", testRestore},
		{"upgrade", testSystemUpgrade},
		{"outage", testOutage},
		{"restart", testNodedRestart},
		{"disk", testReplaceDisk},
		{"full", testFullCluster},
		{"reconnect", testReconnect},
		{"speed", testSpeed},
		{"guest-volumes", testKernelClients},
		{"guest-backup", testBackupOfMountedImage},
		{"guest-failover", testRBDFailover},
		{"guest-osd", testBlockDeviceOSD},
		{"upstream-shared", testUpstreamOnShared},
		{"upstream-replicated", testUpstreamOnReplicated},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func nextHost(h testbed.Host) testbed.Host { return bed.Host(h.Number%3 + 1) }

func awaitCephHealthy(t *testing.T) {
	t.Helper()
	bed.Host(1).Await(t, "controld storage", "HEALTH_OK")
}

// claim returns a PVC. more has further fields of its spec, each followed by a comma.
func claim(name, class, mode, size, more string) string {
	return fmt.Sprintf("---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s}, spec: {%s storageClassName: %s, accessModes: [%s], resources: {requests: {storage: %s}}}}\n",
		name, more, class, mode, size)
}

// pod returns a pod that has a PVC at /volume, and runs a script without single quotes.
func pod(name, claim string, h interface{ Name() string }, script string) string {
	return fmt.Sprintf(`---
{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {nodeSelector: {kubernetes.io/hostname: %s}, terminationGracePeriodSeconds: 1,
 containers: [{name: c, image: "tripod.local/postgres:1", command: [sh, -euc, '%s'], volumeMounts: [{name: v, mountPath: /volume}]}],
 volumes: [{name: v, persistentVolumeClaim: {claimName: %s}}]}}
`, name, h.Name(), script, claim)
}

const idle = "while sleep 60; do :; done"

// inPod waits until a script has succeeded in a pod, and returns its output.
func inPod(t *testing.T, name, script string) (out string) {
	t.Helper()
	testbed.Await(t, "a command in the pod "+name, func() (err error) {
		out, err = bed.TryKubectl("exec", name, "--", "sh", "-euc", script)
		return err
	})
	return out
}

func remove(t *testing.T, objects ...string) {
	t.Helper()
	bed.Kubectl(t, append([]string{"delete", "--ignore-not-found", "--timeout=3m"}, objects...)...)
}

// volumeOf waits until a PVC is bound, and returns the name of its PV and its volume in Ceph.
func volumeOf(t *testing.T, claim string) string {
	t.Helper()
	return bed.Host(1).Await(t, "kubectl get pvc "+claim+" -o jsonpath={.spec.volumeName} | grep pvc-")
}

// witness is a volume whose content must outlast every step.
type witness struct{ name, sum string }

func newWitness(t *testing.T, name string, h testbed.Host) witness {
	t.Helper()
	remove(t, "pod/"+name, "pvc/"+name)
	bed.Apply(t, "default", claim(name, "shared", "ReadWriteOnce", "1Gi", "")+pod(name, name, h, idle))
	return witness{name, inPod(t, name, "head -c 8000000 /dev/urandom >/volume/data; sync /volume/data /volume; sha256sum </volume/data")}
}

// check reads the volume through a new mount on a host, so that no cache can answer.
func (w witness) check(t *testing.T, h testbed.Host) {
	t.Helper()
	remove(t, "pod/"+w.name)
	bed.Host(1).Await(t, "! kubectl get volumeattachments | grep "+volumeOf(t, w.name))
	bed.Apply(t, "default", pod(w.name, w.name, h, idle))
	if got := inPod(t, w.name, "sha256sum </volume/data"); got != w.sum {
		t.Fatalf("the volume %s has the checksum %s, want %s", w.name, got, w.sum)
	}
}

func (w witness) remove(t *testing.T) { t.Helper(); remove(t, "pod/"+w.name, "pvc/"+w.name) }

// lastingBlocks returns the entries on Ceph's blocklist that outlast its own by far.
func lastingBlocks(t *testing.T, via testbed.Host) (addresses []string) {
	t.Helper()
	for line := range strings.Lines(via.Run(t, "ceph osd blocklist ls")) {
		if address, until, _ := strings.Cut(line, " "); until > time.Now().AddDate(1, 0, 0).Format(time.DateOnly) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

func awaitNoLastingBlocks(t *testing.T, via testbed.Host) {
	t.Helper()
	testbed.Await(t, "the nodes have released their old attachments", func() error {
		if blocks := lastingBlocks(t, via); len(blocks) > 0 {
			return fmt.Errorf("the blocklist still has %v", blocks)
		}
		return nil
	})
}
