//go:build system

package ceph_test

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const mib = 1 << 20

func TestMain(m *testing.M) { cephtest.Main(m) }

// TestCluster shares one cluster among its subtests. The last one stops a host permanently.
func TestCluster(t *testing.T) {
	c := cephtest.Start(t)
	for _, kind := range []struct {
		name             string
		volumes, missing ceph.Volumes
	}{
		{"block", c.BlockPool, ceph.BlockPool{Client: c.Admin, Name: "missing"}},
		{"shared", c.FileSystem, ceph.FileSystem{Client: c.Admin, Name: "missing"}},
	} {
		t.Run(kind.name+"-Lifecycle", func(t *testing.T) { testLifecycle(t, c, kind.volumes, kind.name) })
		t.Run(kind.name+"-MissingPoolIsNoMissingVolume", func(t *testing.T) { testMissingPool(t, kind.missing) })
		t.Run(kind.name+"-WithdrawnDeletionKeepsTheVolume", func(t *testing.T) { testWithdrawnDeletion(t, kind.volumes, kind.name) })
		t.Run(kind.name+"-RevokedNodeCannotWrite", func(t *testing.T) { testRevoke(t, c, kind.volumes, kind.name) })
		t.Run(kind.name+"-CaptureIsIndependentOfItsVolume", func(t *testing.T) { testCapture(t, c, kind.volumes, kind.name) })
	}
	t.Run("GrantShutsOutTheOldWriter", func(t *testing.T) { testOneWriter(t, c) })
	t.Run("UnfinishedCopyIsReplaced", func(t *testing.T) { testUnfinishedCopy(t, c) })
	t.Run("RevokeDuringRegisterIsNoticed", func(t *testing.T) { testRevokeDuringRegister(t, c) })
	t.Run("EvictionLasts", func(t *testing.T) { testEvictionLasts(t, c) })
	t.Run("EvictionIgnoresSlowOSDs", func(t *testing.T) { testEvictionIgnoresSlowOSDs(t, c) })
	t.Run("UnsafeSettingsNameTheirFixes", func(t *testing.T) { testUnsafeSettings(t, c) })
	t.Run("ReleaseDuringRevokeLeavesNoEntry", func(t *testing.T) { testReleaseDuringRevoke(t, c) })
	t.Run("CopyOfADeletedSnapshotFails", func(t *testing.T) { testSnapshotDeletedDuringCopy(t, c) })
	t.Run("SharedCopyOfADeletedSnapshotFails", func(t *testing.T) { testSharedSnapshotDeletedDuringCopy(t, c) })
	t.Run("FailedCloneCanBeDeleted", func(t *testing.T) { testFailedClone(t, c) })
	t.Run("SnapshotSparesASilentNode", func(t *testing.T) { testSnapshotOfSilentNode(t, c) })
	t.Run("RevokeWaitsForAShortEntry", func(t *testing.T) { testShortEntry(t, c) })
	t.Run("EvictedClientLosesItsRightsBeforeItsEntryEnds", func(t *testing.T) { testEvictedSharedClient(t, c) })
	t.Run("NodeCannotReadOtherClientsAddresses", func(t *testing.T) { testAddressesArePrivate(t, c) })
	t.Run("CanceledCopyLeavesNoSession", func(t *testing.T) { testCanceledCopy(t, c) })
	t.Run("AbandonedCopyIsRemoved", func(t *testing.T) { testAbandonedCopy(t, c) })
	t.Run("DeletedDirectoryIsNeverMissingFromACapture", func(t *testing.T) { testCaptureOfDeletedDirectory(t, c) })
	t.Run("CopyOfACaptureHasItsDeletedDirectories", func(t *testing.T) { testCopiedCapture(t, c) })
	t.Run("ShortEntryOfASilentHostIsReplacedWithoutAGap", func(t *testing.T) { testShortEntryIsReplaced(t, c) })
	t.Run("EvictedManagerIsRestarted", func(t *testing.T) { testEvictedManager(t, c) })
	t.Run("SettingsAreAppliedOnce", func(t *testing.T) { testSettings(t, c) })
	t.Run("InterruptedRemovalIsFinished", func(t *testing.T) { testInterruptedRemoval(t, c) })
	t.Run("NodeHasOnlyItsOwnRights", func(t *testing.T) { testNodeRights(t, c) })
	t.Run("RebootedNodeBreaksItsOldLock", func(t *testing.T) { testStaleLock(t, c) })
	t.Run("ConnectionsAreEncrypted", func(t *testing.T) { testEncryption(t, c) })
	t.Run("MarkDeadEndsTheWaitForAHost", func(t *testing.T) { testMarkDead(t, c) })
}

func wantSize(t *testing.T, v ceph.Volumes, volume string, want int64) {
	t.Helper()
	if got, err := v.Size(t.Context(), volume); got != want || err != nil {
		t.Fatalf("got the size %d and error %v, want %d", got, err, want)
	}
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want an error that says %q", what, got, want)
	}
}

// twice checks that an operation can be repeated.
func twice(t *testing.T, operation func() error) {
	t.Helper()
	must(t, operation())
	must(t, operation())
}

// interleave runs operation, and calls meanwhile when it has first run a program with the given argument.
func interleave(t *testing.T, program, argument string, operation func() error, meanwhile func()) error {
	dir := t.TempDir()
	script := fmt.Sprintf(`#!/bin/sh
/usr/bin/%s "$@" || exit
case " $* " in *" %s "*) mkdir "$0.once" 2>/dev/null && mkdir "$0.paused" && while [ -e "$0.paused" ]; do sleep 0.05; done ;; esac
exit 0`, program, argument)
	must(t, os.WriteFile(dir+"/"+program, []byte(script), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	result, paused := make(chan error, 1), dir+"/"+program+".paused"
	go func() { result <- operation() }()
	poll.UntilNoError(t, cephtest.Timeout, "the operation has paused", func() error { _, err := os.Stat(paused); return err })
	meanwhile()
	must(t, os.Remove(paused))
	return <-result
}
