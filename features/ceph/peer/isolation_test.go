//go:build system

package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
)

func testIsolation(t *testing.T, cluster *cephtest.Cluster, c connection) {
	ctx, refusal := t.Context(), errors.New("an upgrade is under way")
	guard := newRollbackGuard(t, newChangeStore().Records)
	heldAtSwitch := false
	i := isolator{
		provisioner: New(guard.Peer, nil).Provisioner, rollback: guard, failures: map[string]migrationFailure{},
		allowed: func(context.Context) error {
			heldAtSwitch = listedSwitches(t, guard) != ""
			return refusal
		},
	}
	// run checks the warnings, and returns the clone's location.
	run := func(want string) ceph.Location {
		t.Helper()
		isolated, err := i.run(ctx, c)
		must(t, err)
		got := ""
		for _, w := range c.isolationWarnings(ctx) {
			got += fmt.Sprintln(w.Subject, w.Message)
		}
		if wantText(t, "the warnings", got, want); isolated != (want == "") {
			t.Fatalf("got isolated=%t with the warnings %q", isolated, got)
		}
		if held, err := guard.volumes(); len(held) > 0 || err != nil {
			t.Errorf("got the holds %q and error %v, want a rollback to be possible", held, err)
		}
		must(t, guard.syncFile(ctx))
		record, err := c.client().VolumeRecord(ctx, "old-clone")
		must(t, err)
		return *record.Location
	}
	cluster.CloneWithManager(t, "old-source", "old-clone", 16<<20)
	_, err := c.createSnapshot(ctx, cephapi.Shared, ceph.Snapshot{Volume: "old-source", Name: "old-snapshot"})
	must(t, err)
	before := run(refusal.Error())

	// The source moves, but its snapshot stays within the reach of the clone's node.
	refusal = nil
	clear(i.failures)
	pod := ceph.Attachment{Volume: "old-clone", ID: "one", Node: "a"}
	_, err = c.fileSystem().Grant(ctx, pod)
	must(t, err)
	if got := run("stop its pods once"); got != before {
		t.Fatalf("got the location %+v for a volume in use, want %+v", got, before)
	}

	must(t, c.client().Release(ctx, pod, true))
	after := run("")
	if after.Namespace == before.Namespace || after.Path != before.Path {
		t.Fatalf("got the location %+v, want that of %+v with another namespace", after, before)
	}
	if !heldAtSwitch {
		t.Error("a rollback was possible during the switch")
	}

	// A deposed leader writes late. 0.2.0 would use any location in the record.
	const key = "tripod/volumes/old-clone"
	stale := ceph.VolumeRecord{Pool: cephapi.Shared, Size: 16 << 20, Location: &before}
	must(t, c.client().WriteVolumeRecord(ctx, "old-clone", stale))
	if got := cluster.Run(t, "ceph", "config-key", "get", key); strings.Contains(got, before.Namespace) {
		t.Errorf("got the record %s, want none with the old namespace", got)
	}

	// This one dies after its write, and had begun a switch.
	text, err := json.Marshal(stale)
	must(t, err)
	cluster.Run(t, "ceph", "config-key", "set", key, string(text))
	must(t, guard.hold(ctx, "old-clone"))
	pod.ID = "two"
	access, _, err := newLeader(t, c).grant(ctx, cephapi.Shared, pod)
	must(t, err)
	if got := cluster.Run(t, "ceph", "auth", "get", "client."+access.User); !strings.Contains(got, after.Namespace) {
		t.Errorf("got a key without access to the namespace %s", after.Namespace)
	}
	must(t, c.client().Release(ctx, pod, true))
	if got := run(""); got != after {
		t.Errorf("got the location %+v, want %+v", got, after)
	}

	must(t, c.deleteVolume(ctx, cephapi.Shared, "old-clone", false))
	if got := cluster.Run(t, "ceph", "config-key", "dump", key); strings.Contains(got, key) {
		t.Errorf("got the keys %s of a deleted volume, want none", got)
	}
}
