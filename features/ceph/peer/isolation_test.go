//go:build system

package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
)

func testIsolation(t *testing.T, cluster *cephtest.Cluster, c connection) {
	ctx, refusal := t.Context(), errors.New("an upgrade is under way")
	i := isolator{
		provisioner: New(&feature.Peer{Log: slog.New(slog.DiscardHandler)}, nil).Provisioner,
		allowed:     func(context.Context) error { return refusal }, failures: map[string]migrationFailure{},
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

	// This is the late write of a deposed leader.
	must(t, c.client().WriteVolumeRecord(ctx, "old-clone", ceph.VolumeRecord{Pool: cephapi.Shared, Size: 16 << 20, Location: &before}))
	if got := run(""); got != after {
		t.Errorf("got the location %+v, want %+v", got, after)
	}
}
