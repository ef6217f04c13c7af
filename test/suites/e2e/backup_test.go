//go:build cluster

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestDisasterRecovery: the raft directories of all peers are lost. A snapshot is
// restored on one of them; the others follow, and what was in the cluster is back,
// with the objects that were made after the snapshot gone.
func TestDisasterRecovery(t *testing.T) {
	whole(t)
	ns := namespace(t)
	apply(t, ns, sleeper)
	waitReady(t, ns, "app=sleeper", 2)
	kubectl(t, "-n", ns, "create", "configmap", "kept", "--from-literal=k=v")
	const file = "/root/disaster.db"
	in(t, 1, "rm -f "+file+" && controld snapshot save "+file+" && controld snapshot inspect "+file)
	kubectl(t, "-n", ns, "create", "configmap", "lost", "--from-literal=k=v")
	// Another peer now leads, in a later term than the restored cluster's first, and records the progress of the others.
	runOnHosts(t, "systemctl restart controld", 1)
	whole(t)
	before, err := status(1)
	if err != nil {
		t.Fatal(err)
	}

	runOnHosts(t, "systemctl stop controld", 1, 2, 3)
	runOnHosts(t, "rm -rf /var/lib/controld/raft", 1, 2, 3)
	if out, err := tryIn(1, "controld snapshot restore "+file); err == nil || !strings.Contains(err.Error(), "--yes") {
		t.Errorf("a restore that nobody confirmed: %v\n%s", err, out)
	}
	t.Log(in(t, 1, "controld snapshot restore --yes "+file))
	runOnHosts(t, "systemctl start controld", 2, 3)
	eventually(t, 3*time.Minute, "all peers vote in the new cluster", func() error {
		st, err := status(1)
		if err != nil {
			return err
		}
		voters := 0
		for _, p := range st.Peers {
			if p.Voter && p.Reachable {
				voters++
			}
		}
		if voters != hosts {
			return fmt.Errorf("%d of %d peers vote", voters, hosts)
		}
		return nil
	})
	whole(t)
	after, err := status(1)
	if err != nil {
		t.Fatal(err)
	}
	if after.Revision <= before.Revision {
		t.Errorf("the revision went from %d to %d", before.Revision, after.Revision)
	}
	kubectl(t, "-n", ns, "get", "configmap", "kept")
	if out, err := tryKubectl("-n", ns, "get", "configmap", "lost"); err == nil || !strings.Contains(err.Error(), "(NotFound)") {
		t.Errorf("the ConfigMap that was created after the snapshot: got %q (%v), want NotFound", out, err)
	}
	waitReady(t, ns, "app=sleeper", 2)
	kubectl(t, "-n", ns, "scale", "deployment/sleeper", "--replicas=3")
	waitReady(t, ns, "app=sleeper", 3)

	// What the peers saw of each other in the old cluster must not keep them from voting.
	runOnHosts(t, "systemctl stop controld", 1, 2, 3)
	runOnHosts(t, "systemctl start controld", 1, 2, 3)
	whole(t)
}

// appender appends its pod's UID to a local volume five times a second. It ignores SIGTERM, so it writes until its
// grace period is over. The pod one-shot must never run twice.
const appender = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: appender}
spec:
  selector: {matchLabels: {app: appender}}
  template:
    metadata: {labels: {app: appender}}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
      - name: appender
        image: tripod.local/client:1
        env: [{name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]
        command: [sh, -c, 'while :; do echo $POD_UID >>/data/writers; sleep 0.2; done']
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: one-shot, labels: {app: one-shot}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers: [{name: work, image: "tripod.local/client:1", command: [sleep, "1000000"]}]
`

// writers returns the UIDs of the pods that have written to the appender's volume, one entry for each change of writer.
func writers(ns string) ([]string, error) {
	out, err := tryKubectl("-n", ns, "exec", "appender-0", "--", "cat", "/data/writers")
	return slices.Compact(strings.Fields(out)), err
}

// awaitWriters waits until the writer has changed at least n-1 times, and returns the writers.
func awaitWriters(t *testing.T, ns string, n int) (got []string) {
	t.Helper()
	eventually(t, 2*time.Minute, fmt.Sprintf("%d pods have written in turn", n), func() (err error) {
		if got, err = writers(ns); err == nil && len(got) < n {
			err = fmt.Errorf("the writers so far are %v", got)
		}
		return err
	})
	return got
}

// TestRestoreUnderARunningCluster: a snapshot is restored on one peer while the others
// run. They learn that their cluster was replaced, and follow. A StatefulSet's pod that was replaced
// after the snapshot never writes beside its replacement, and a pod that must not restart does not.
func TestRestoreUnderARunningCluster(t *testing.T) {
	whole(t)
	ns := namespace(t)
	kubectl(t, "-n", ns, "create", "configmap", "kept", "--from-literal=k=v")
	apply(t, ns, appender)
	first := string(waitReady(t, ns, "app=appender", 1)[0].UID)
	waitReady(t, ns, "app=one-shot", 1)
	const file = "/root/running.db"
	in(t, 2, "rm -f "+file+" && controld snapshot save "+file)
	kubectl(t, "-n", ns, "delete", "pod", "appender-0", "one-shot")
	second := awaitWriters(t, ns, 2)[1]
	kubectl(t, "-n", ns, "create", "configmap", "lost", "--from-literal=k=v")
	wantAttachmentsInvalidated(t, in(t, 2, "controld snapshot restore --yes "+file))
	eventually(t, 3*time.Minute, "all peers serve what was restored", func() error {
		for i := 1; i <= hosts; i++ {
			st, err := status(i)
			if err != nil {
				return err
			}
			if !st.Ready || len(st.Peers) != hosts {
				return fmt.Errorf("host %d: ready %t, %d peers", i, st.Ready, len(st.Peers))
			}
		}
		return nil
	})
	whole(t)
	kubectl(t, "-n", ns, "get", "configmap", "kept")
	if out, err := tryKubectl("-n", ns, "get", "configmap", "lost"); err == nil || !strings.Contains(err.Error(), "(NotFound)") {
		t.Errorf("the ConfigMap that was created after the snapshot: got %q (%v), want NotFound", out, err)
	}
	awaitWriters(t, ns, 3)
	// A second writer would show within a few lines, so the restored pod writes some more before the check.
	kubectl(t, "-n", ns, "exec", "appender-0", "--", "sh", "-c", `n=$(wc -l </data/writers); while [ $(wc -l </data/writers) -lt $((n+6)) ]; do sleep 0.2; done`)
	if got, want := awaitWriters(t, ns, 3), []string{first, second, first}; !slices.Equal(got, want) {
		t.Errorf("the volume was written by %v in turn, want %v", got, want)
	}
	eventually(t, time.Minute, "the pod with restartPolicy Never has failed", func() error {
		phase, err := tryKubectl("-n", ns, "get", "pod", "one-shot", "-o", "jsonpath={.status.phase}")
		if err == nil && phase != "Failed" {
			err = fmt.Errorf("its phase is %s", phase)
		}
		return err
	})
	// The pod has not run since the restore, and a node does not clear the address of a finished pod.
	if address := kubectl(t, "-n", ns, "get", "pod", "one-shot", "-o", "jsonpath={.status.podIP}"); address != "" {
		t.Errorf("the pod that was deleted after the snapshot was restored with its old address %s, want none", address)
	}
}
