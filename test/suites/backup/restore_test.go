//go:build cluster

package backup

import (
	"fmt"
	"testing"

	sb "github.com/tripod-cluster/tripod/api/sitebackup"
)

const restoreWriter = "timeout 300 controld backup restore latest --yes -n default --pvc writer"

// restorePVC follows the faults at a destination, so it also shows that they have left the repositories intact.
func (s site) restorePVC(t *testing.T, _ destination) {
	saved, records := s.writeRandom(t, 1), s.operator.Run(t, inWriter+"'cat /data/records'")
	s.operator.Run(t, "controld backup verify "+s.backUp(t).ID)
	current := s.writeRandom(t, 1)
	s.operator.ExpectFailure(t, restoreWriter, "exists")
	s.operator.Run(t, restoreWriter+" --to copy --dry-run")
	s.operator.ExpectFailure(t, "kubectl get pvc copy", "NotFound")

	s.startReader(t, "copy")
	s.operator.Run(t, restoreWriter+" --to copy --wait")
	s.operator.AwaitEqual(t, "kubectl logs copy", saved)
	s.operator.Run(t, "kubectl exec copy -- cat /data/records", records)
	s.operator.Run(t, inWriter+"'sha256sum </data/random'", current)
	s.awaitStatus(t, "the finished restore is not listed", func(got sb.Status) bool { return len(got.Restores) == 0 })
}

// restoreUnderOldName checks that a deleted PVC returns with its data, its labels and its annotations.
func (s site) restoreUnderOldName(t *testing.T, _ destination) {
	saved := s.writeRandom(t, 1)
	s.backUp(t)
	s.startReader(t, "copy")
	s.operator.Run(t, restoreWriter+" --to copy --wait")
	s.operator.Run(t, "kubectl label pvc copy tier=gold; kubectl annotate pvc copy owner=shop")
	s.backUp(t)
	s.operator.Run(t, "kubectl delete pod copy --now; kubectl delete pvc copy")

	s.startReader(t, "copy")
	s.operator.Run(t, "timeout 300 controld backup restore latest --yes -n default --pvc copy --wait")
	s.operator.AwaitEqual(t, "kubectl logs copy", saved)
	s.operator.AwaitEqual(t, "kubectl get pvc copy -o jsonpath={.metadata.labels.tier},{.metadata.annotations.owner}", "gold,shop")
}

// interruptRestore checks that only the restored PVC gets the data, and that its pod never sees a part of it.
func (s site) interruptRestore(t *testing.T, _ destination) {
	saved := s.writeRandom(t, slowMiB/2)
	s.backUp(t)
	s.operator.Run(t, restoreWriter+" --to slow")
	token := s.operator.Run(t, "kubectl get pvc slow -o jsonpath={.spec.dataSourceRef.name}")
	s.startReader(t, "forged")
	s.Apply(t, "default", fmt.Sprintf(`apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: forged}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 320Mi}}
  dataSourceRef: {apiGroup: %s, kind: %s, name: %q}`, sb.SourceGroup, sb.SourceKind, token))
	s.startReader(t, "slow")

	const restoring = "pgrep -ax restic"
	s.worker.Await(t, restoring)
	s.operator.Run(t, "controld backup cancel --restores")
	s.worker.Await(t, "! "+restoring)
	s.operator.Run(t, "kubectl get pvc slow", "Pending")
	s.operator.Run(t, restoreWriter+" --to slow")
	s.worker.Await(t, restoring)
	s.worker.Run(t, "systemctl kill --kill-whom main --signal KILL noded")
	s.operator.AwaitEqual(t, "kubectl logs slow", saved)

	s.operator.Await(t, "kubectl events --for pvc/forged", "controld backup")
	s.operator.Run(t, "kubectl get pvc forged", "Pending")
}

func (s site) restoreNamespace(t *testing.T, _ destination) {
	const inPod = "kubectl -n shop exec shop-0 -- sh -ec "
	const writerIdentity = "kubectl get pods -l app=writer -o 'jsonpath={..metadata.uid} {..restartCount}'"
	describe := func() string {
		return s.worker.Run(t, "python3 /srv/files/files.py describe "+s.mountPoint(t, "shop", "files-shop-0")) +
			"\n" + s.operator.Run(t, inPod+"'sha256sum /dev/raw; echo $PASSWORD'")
	}
	s.deploy(t, "shop")
	s.worker.Run(t, "python3 /srv/files/files.py create "+s.mountPoint(t, "shop", "files-shop-0"))
	// The first and the last block of the device show a shifted or truncated restore.
	s.operator.Run(t, inPod+"'for block in 0 1000 4095; do dd if=/dev/urandom of=/dev/raw bs=4096 count=1 seek=$block conv=notrunc,fsync; done'")
	want, writer := describe(), s.operator.Run(t, writerIdentity)

	set := s.backUp(t)
	expectOneInstant(t, set, "shop/files-shop-0", "shop/raw-shop-0")
	s.deleteNamespace(t, "shop")
	later := s.writeRandom(t, 1)
	t.Log(s.operator.Run(t, "timeout 300 controld backup restore "+set.ID+" -n shop --skip-trash --wait --yes 2>&1", "filled from the backup"))
	s.awaitPods(t, "shop")
	if got := describe(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	s.awaitWrites(t)
	s.operator.Run(t, inWriter+`'sha256sum </data/random; awk "\$1 != NR { print; exit 1 }" /data/records'`, later)
	s.operator.Run(t, writerIdentity, writer)

	s.operator.Run(t, inPod+"'echo newer >/files/private; echo newer | dd of=/dev/raw conv=notrunc,fsync'")
	want = describe()
	s.operator.Run(t, "timeout 300 controld backup restore "+set.ID+" -n shop --wait --yes || [ $? = 2 ]", "--pvc")
	if got := describe(); got != want {
		t.Errorf("a second restore changed existing volumes: got\n%s\nwant\n%s", got, want)
	}
}

func expectOneInstant(t *testing.T, set sb.SetInfo, firstPVC, secondPVC string) {
	t.Helper()
	first, second := expectVolume(t, set, firstPVC, sb.Saved), expectVolume(t, set, secondPVC, sb.Saved)
	if first.Captured.IsZero() || !first.Captured.Equal(second.Captured) || first.Method == sb.MethodLive || second.Method == sb.MethodLive {
		t.Errorf("got %+v and %+v, want both captured at one instant", first, second)
	}
	t.Logf("the method %s paused writes for %.2f s", first.Method, first.PauseSeconds)
}
