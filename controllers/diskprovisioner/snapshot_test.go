package diskprovisioner

import (
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/disks"
)

func TestDataSource_AcceptsSameRequestWhenSourceWasRoundedUp(t *testing.T) {
	for _, c := range []struct {
		name, source string
		size         int64
		copy, want   string
	}{
		{"decimal size", "50M", 48 * mib, "50M", ""},
		{"LVM extents of 32 MiB", "100Mi", 128 * mib, "100Mi", ""},
		{"smallest xfs", "10Mi", 300 * mib, "10Mi", ""},
		{"really smaller", "50M", 48 * mib, "40M", "smaller than the data source, which has 48 MiB"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t, map[string]int64{"a": gib})
			f.addBoundClaim("source", c.source, "a", c.size)
			f.addClaim("clone", c.copy).Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "of-source"}
			f.expectClaimExplanation("of-clone", c.want)

			f.addSnapshot("pvc-source")
			f.onCSICall = func(_ string, answer proto.Message) error {
				answer.(*csi.CreateSnapshotResponse).Snapshot = &csi.Snapshot{SnapshotId: "default/snapshot-s1", SizeBytes: c.size, ReadyToUse: true}
				return nil
			}
			f.reconcile(contentKeyPrefix + "content")
			f.addClaim("restored", c.copy).Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: new(snapshotGroup), Kind: "VolumeSnapshot", Name: "snap"}
			f.expectClaimExplanation("of-restored", c.want)
		})
	}
}

func TestSnapshot_RefusalIsRetriedSlowlyAndNotForEver(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": gib})
	f.addBoundClaim("source", "1Gi", "a", gib)
	f.addSnapshot("pvc-source")
	calls := 0
	f.onCSICall = func(string, proto.Message) error {
		calls++
		return status.Error(codes.FailedPrecondition, "volume pvc-source is in use")
	}
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{0, 1}, {time.Minute, 2}, {24 * time.Hour, 2}} {
		f.clock.Step(step.after)
		for range 3 { // each write to the object queues it again
			f.reconcile(contentKeyPrefix + "content")
		}
		if calls != step.want {
			t.Errorf("after another %v: got %d requests to the node, want %d", step.after, calls, step.want)
		}
	}
	if got := f.snapshotContents()[0].Status.Error.Message; !strings.Contains(got, "create a new one: volume pvc-source is in use") {
		t.Errorf("got the error %q, want the next step and the node's reason", got)
	}
}

func TestOrphanSnapshot_GetsARetainedObject(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": gib})
	f.addBoundClaim("source", "1Gi", "a", gib)
	f.addSnapshot("pvc-source")
	f.pools = []disks.Pool{{Name: disks.DefaultPool, Method: disks.Image, Free: gib, Largest: gib, SnapshotCount: 2}}
	f.onCSICall = func(method string, answer proto.Message) error {
		list, ok := answer.(*csi.ListSnapshotsResponse)
		if !ok {
			t.Fatalf("got a call of %s, want only lists", method)
		}
		for _, id := range []string{"default/snapshot-s1", "default/snapshot-newer"} {
			list.Entries = append(list.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: &csi.Snapshot{SnapshotId: id, SourceVolumeId: "default/pvc-source"}})
		}
		return nil
	}
	for passed := time.Duration(0); passed <= 2*orphanGracePeriod; passed += orphanScanInterval {
		f.reconcile(nodeKeyPrefix + "a")
		want := 1
		if passed >= orphanGracePeriod {
			want = 2
		}
		if got := len(f.snapshotContents()); got != want {
			t.Fatalf("after %v: got %d VolumeSnapshotContents, want %d", passed, got, want)
		}
		f.clock.Step(orphanScanInterval)
	}
	found := f.snapshotContents()[1]
	if found.Spec.Source.SnapshotHandle != "default/snapshot-newer" || found.Spec.DeletionPolicy != "Retain" || found.Labels[orphanFoundOnNodeLabel] != "a" ||
		found.Annotations[snapshotNodeAnnotation] != "a" || found.Spec.VolumeSnapshotRef.Namespace != "default" {
		t.Errorf("got %+v, want snapshot-newer of node a, retained, for the namespace of its source", found)
	}
}
