//go:build cluster

package ceph

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// requestTimeout makes the writers give up their old connections before the earliest possible failover.
const requestTimeout = 4 * time.Second

// startDatabase replaces the database of an earlier step, and writes to it until the test ends.
func startDatabase(t *testing.T) *pgwriters.Writers {
	return startDatabaseWith(t, requestTimeout, "CLASS", "shared")
}

// startDatabaseWith replaces each placeholder of the manifest with the value that follows it.
func startDatabaseWith(t *testing.T, timeout time.Duration, replacements ...string) *pgwriters.Writers {
	manifest, err := os.ReadFile("testdata/database.yaml")
	testbed.Must(t, err)
	remove(t, "statefulset/db", "pvc/db")
	bed.Apply(t, "default", strings.NewReplacer(replacements...).Replace(string(manifest)))
	writers := pgwriters.Start(t, bed, timeout)
	writers.WaitForProgress(t)
	return writers
}

// instance returns the database's pod and host.
func instance(t *testing.T, via testbed.Host) (types.UID, testbed.Host) {
	t.Helper()
	uid, node, _ := strings.Cut(via.Await(t, `kubectl get pod db-0 -o 'jsonpath={.metadata.uid} {.spec.nodeName}'`), " ")
	h, _ := bed.HostNamed(node)
	return types.UID(uid), h
}

// makeActive moves the active metadata server to a host.
func makeActive(t *testing.T, h testbed.Host) {
	h.Run(t, "ceph config set mds."+h.Name()+" mds_join_fs shared")
	h.Await(t, "ceph mds stat", "0="+h.Name()+"=up:active", "2 up:standby")
	h.Run(t, "ceph config rm mds."+h.Name()+" mds_join_fs")
}

// checkOldInstanceWroteNothing compares the old instance's log with the copy that the new one made at its start.
func checkOldInstanceWroteNothing(t *testing.T, old types.UID) {
	t.Helper()
	lines := strings.Fields(inPod(t, "db-0", fmt.Sprintf("wc -l </volume/seen/$POD_UID/%[1]s; wc -l </volume/beats/%[1]s", old)))
	if lines[0] != lines[1] {
		t.Errorf("the old instance's log had %s lines when the new one started, and has %s now", lines[0], lines[1])
	}
}

func testFailover(t *testing.T) {
	bed.Host(1).Run(t, "controld fencing enable --lease-time 6s")
	writers := startDatabase(t)
	for _, fault := range []struct {
		name           string
		inject, repair func(context.Context, int) error
	}{{"PowerCut", bed.Fleet.Kill, bed.Fleet.Start}, {"CableCut", bed.Fleet.Cut, bed.Fleet.Heal}, {"Freeze", bed.Fleet.Freeze, bed.Fleet.Thaw}} {
		old, victim := instance(t, bed.Host(1))
		survivor, bootID := nextHost(victim), victim.Run(t, "cat /proc/sys/kernel/random/boot_id")
		makeActive(t, victim)
		awaitCephHealthy(t)
		bed.AwaitFencingState(t, fencingapi.FencingArmed)
		writers.WaitForProgress(t)
		leads := bed.Leader(t) == victim

		began := time.Now()
		testbed.Must(t, fault.inject(t.Context(), victim.Number))
		first := writers.WaitForCommit(t, "a commit by a new instance", func(c pgwriters.Commit) bool { return c.At.After(began) && c.Instance != old })
		t.Logf("figure: %s: the database commits again after %.1f s (fault at %s; its host led the control plane: %t)", fault.name, first.At.Sub(began).Seconds(), began.Format(time.TimeOnly), leads)
		writers.CheckNoRowLost(t, survivor)
		if blocks := lastingBlocks(t, survivor); !slices.ContainsFunc(blocks, func(address string) bool { return strings.HasPrefix(address, victim.Addr()+":") }) {
			t.Errorf("%s: the blocklist has %v, want the old client on %s", fault.name, blocks, victim.Addr())
		}

		testbed.Must(t, fault.repair(t.Context(), victim.Number))
		bed.AwaitHealthy(t)
		bed.AwaitFencingState(t, fencingapi.FencingArmed)
		awaitNoLastingBlocks(t, survivor)
		if now := victim.Run(t, "! pgrep ceph-fuse; cat /proc/sys/kernel/random/boot_id"); fault.name != "PowerCut" && now != bootID {
			t.Errorf("%s: the host was reset", fault.name)
		}
		writers.WaitForProgress(t)
		checkOldInstanceWroteNothing(t, old)
		writers.CheckNoRowLost(t, victim)
	}
	bed.Host(1).Run(t, "controld fencing disable")
	awaitCephHealthy(t)
}

// testOutOfServiceTaint has an operator declare a host as off while its database still runs and reaches Ceph.
func testOutOfServiceTaint(t *testing.T) {
	writers := startDatabase(t)
	old, victim := instance(t, bed.Host(1))
	survivor := nextHost(victim)
	victim.Run(t, "systemctl stop noded")
	survivor.Run(t, "kubectl taint node "+victim.Name()+" node.kubernetes.io/out-of-service=:NoExecute; kubectl delete pod db-0 --force")
	writers.WaitForCommit(t, "a commit by a new instance", func(c pgwriters.Commit) bool { return c.Instance != old })
	victim.Run(t, "pgrep ceph-fuse")
	checkOldInstanceWroteNothing(t, old)
	victim.Run(t, "systemctl start noded")
	survivor.Run(t, "kubectl taint node "+victim.Name()+" node.kubernetes.io/out-of-service-")
	awaitNoLastingBlocks(t, survivor)
	writers.WaitForProgress(t)
	checkOldInstanceWroteNothing(t, old)
	writers.CheckNoRowLost(t, survivor)
	awaitCephHealthy(t)
}
