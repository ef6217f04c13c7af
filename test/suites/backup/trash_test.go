//go:build cluster

package backup

import (
	"regexp"
	"strings"
	"testing"
)

// restoreDatabaseFromTrash deletes the namespace of a database under writes. Its last rows are in no backup set.
func (s site) restoreDatabaseFromTrash(t *testing.T) {
	const insertRows = `kubectl -n database exec postgres-0 -- sh -c \
		'while /usr/lib/postgresql/15/bin/psql -qAt -c "INSERT INTO acknowledged DEFAULT VALUES RETURNING id"; do :; done' >/root/acknowledged`
	s.operator.Run(t, query+"'DROP TABLE IF EXISTS acknowledged; CREATE TABLE acknowledged (id serial)'")
	awaitWriter := start(t, s.operator, insertRows)
	s.operator.Await(t, "[ $(wc -l </root/acknowledged) -ge 50 ]")
	s.operator.Run(t, "kubectl delete namespace database --timeout=3m")
	awaitWriter()

	t.Log(s.operator.Run(t, "controld backup restore latest -n database --yes 2>&1", "comes out of the trash"))
	s.operator.Await(t, query+"'SELECT id FROM acknowledged' >/root/stored")
	if lost := s.operator.Run(t, "grep -vxFf /root/stored /root/acknowledged || [ $? = 1 ]"); lost != "" {
		t.Errorf("these rows were committed, and are lost: %v", strings.Fields(lost))
	}
	s.operator.AwaitEqual(t, balanced, "t")
	t.Logf("the database has all %s acknowledged rows", s.operator.Run(t, "wc -l </root/acknowledged"))
}

// switchClaimBack runs the commands that a restore prints for a PVC that was deleted and created again after the snapshot.
func (s site) switchClaimBack(t *testing.T, _ destination) {
	const volumeOfWriter = "kubectl get pvc writer -o jsonpath={.spec.volumeName}"
	const stopWriter = "kubectl scale deployment writer --replicas 0; kubectl wait pods -l app=writer --for=delete --timeout=2m"
	want, original := s.writeRandom(t, 1), s.operator.Run(t, volumeOfWriter)
	s.operator.Run(t, "kubectl label pvc writer --overwrite tier=gold; kubectl annotate pvc writer --overwrite meta.helm.sh/release-name=shop")
	s.operator.Await(t, "kubectl get pv "+original+" -o jsonpath={.metadata.annotations}", "gold", "release-name")
	s.operator.Run(t, "rm -f /root/snapshot.db; controld snapshot save /root/snapshot.db")
	s.operator.Run(t, "kubectl delete -f /srv/files/writer.yaml --cascade=foreground --timeout=3m")
	s.operator.Await(t, "controld volume trash", original)
	s.startWriter(t)

	printed := s.operator.Run(t, "controld snapshot restore --yes /root/snapshot.db 2>&1", "To switch a PVC back", writerPVC+": "+original)
	t.Log(printed)
	s.operator.Await(t, "kubectl get nodes")
	s.operator.Run(t, stopWriter)
	_, advice, _ := strings.Cut(printed, "To switch a PVC back")
	for _, command := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(advice, 3) {
		t.Log(s.operator.Run(t, "timeout 180 "+strings.NewReplacer("VOLUME", original, "NAMESPACE", "default", "PVC", "writer").Replace(command[1])))
	}
	s.operator.Run(t, "kubectl scale deployment writer --replicas 1")
	s.operator.AwaitEqual(t, inWriter+"'sha256sum </data/random'", want)
	const metadata = `kubectl get pvc writer -o 'jsonpath={.metadata.labels.tier},{.metadata.annotations.meta\.helm\.sh/release-name}'`
	s.operator.AwaitEqual(t, metadata, "gold,shop")

	// The same holds for a volume that comes out of the trash.
	s.operator.Run(t, `kubectl patch pv `+original+` -p '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}'; `+stopWriter)
	s.operator.Run(t, "kubectl delete pvc writer --timeout=2m; controld volume undelete writer --volume "+original)
	s.operator.AwaitEqual(t, metadata, "gold,shop")
	s.operator.Run(t, "kubectl scale deployment writer --replicas 1")
	s.operator.AwaitEqual(t, inWriter+"'sha256sum </data/random'", want)
}
