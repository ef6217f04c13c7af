package peer

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
)

func TestAddDisk_SaysThatLittleMemoryIsSlow(t *testing.T) {
	for memory, want := range map[int64]string{cephapi.AdvisedDiskMemory: "", cephapi.AdvisedDiskMemory - 1: "the disk can be very slow"} {
		var reported string
		request := cephapi.AddDiskRequest{Node: "a", Device: "/dev/sdb", Memory: memory}
		secrets := secretstoretest.New(t)
		err := New(&feature.Peer{Records: secrets.Records}, secrets).addDisk(t.Context(), request, func(message string) { reported += message })
		wantText(t, "error", errorText(err), "has no Ceph")
		wantText(t, "progress", reported, want)
	}
}

func TestAwaitDisk_DoesNotTakeAMissingAnswerForAFailedDisk(t *testing.T) {
	fakeprogram.Install(t, "ceph", "*) exit 1;;")
	wantText(t, "error", errorText(connection{}.awaitDisk(t.Context(), 1, "a", 100*time.Millisecond)), "not known whether the disk 1")
}
