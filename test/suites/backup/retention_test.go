//go:build cluster

package backup

import (
	"slices"
	"strings"
	"testing"

	sb "github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// keepScheduledAndPinned creates manual sets while retention keeps only one set of each kind.
func (s site) keepScheduledAndPinned(t *testing.T, d destination) {
	pinned := s.backUp(t)
	s.pin(t, pinned.ID)
	s.useDestination(t, d, everyMinute)
	s.awaitStatus(t, "a scheduled backup succeeds", func(got sb.Status) bool {
		return got.Backup != nil && got.Backup.Scheduled && got.Backup.Phase == sb.PhaseSucceeded
	})
	s.useDestination(t, d, strings.Replace(noSchedule, "backupKeep: 100", "backupKeep: 1", 1))
	scheduled := s.sets(t)[0]
	s.backUp(t)
	last := s.backUp(t)
	s.expectSets(t, []string{last.ID, scheduled.ID, pinned.ID})
	s.operator.ExpectFailure(t, "controld backup delete --yes "+pinned.ID, "controld backup unpin")

	s.operator.Run(t, "controld backup unpin "+pinned.ID)
	last = s.backUp(t)
	s.expectSets(t, []string{last.ID, scheduled.ID})
}

// pin pins a set until the end of the test.
func (s site) pin(t *testing.T, id string) {
	t.Helper()
	s.operator.Run(t, "controld backup pin "+id)
	t.Cleanup(func() {
		if slices.Contains(s.setIDs(t), id) {
			s.operator.Run(t, "controld backup unpin "+id)
		}
	})
}

// continueAfterRestores replaces the cluster twice on the same peers, and never gives it the recovery key in between.
func (s site) continueAfterRestores(t *testing.T, _ destination) {
	s.operator.Run(t, "rm -f /root/snapshot.db; controld snapshot save /root/snapshot.db")
	first := s.backUp(t)
	s.pin(t, first.ID)
	s.operator.Run(t, "controld snapshot restore --yes /root/snapshot.db")
	restored := s.backUpNewCluster(t, first)
	if got := decode[sb.SetList](t, s.operator, "controld backup list -o json "+first.ID).Sets[0]; !got.Pinned || got.Inherited {
		t.Errorf("got %+v after a restore with consent, want a pinned set that is not inherited", got)
	}

	survivor := s.Leader(t)
	others := slices.DeleteFunc(slices.Clone(s.Peers()), func(h testbed.Host) bool { return h.Name() == survivor.Name() })
	for _, h := range others {
		h.Run(t, "systemctl stop controld")
	}
	survivor.Await(t, "controld recover --accept-data-loss 2>&1", "is running on this host")
	for _, h := range others {
		h.Run(t, "systemctl start controld")
	}
	s.backUpNewCluster(t, restored)
	s.operator.ExpectFailure(t, "controld backup delete --yes "+restored.ID, "--take-over")
	s.operator.Run(t, "controld backup init --take-over --recovery-key "+recoveryKey+"; controld backup delete --yes "+restored.ID)
}

// backUpNewCluster creates a set once the cluster that has replaced the one of previous is ready.
func (s site) backUpNewCluster(t *testing.T, previous sb.SetInfo) sb.SetInfo {
	t.Helper()
	s.AwaitHealthy(t)
	s.awaitWrites(t)
	set := s.backUp(t)
	if set.Cluster == previous.Cluster {
		t.Fatalf("got a set of cluster %s, want one of a new cluster", set.Cluster)
	}
	return set
}
