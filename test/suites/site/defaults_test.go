//go:build cluster

package site

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	kubeconfigVariable = "export KUBECONFIG=/etc/controld/admin.kubeconfig; "
	inDatabase         = kubeconfigVariable + "kubectl -n database exec postgres-0 -- "
	psql               = "/usr/lib/postgresql/15/bin/psql -qAt -c "
	// insertRows appends the number of each committed row to a file, until the database stops.
	insertRows = inDatabase + `sh -c 'while ` + psql + `"INSERT INTO acknowledged DEFAULT VALUES RETURNING id"; do sleep 0.1; done' >>/root/acknowledged`
)

// TestDefaults_ReadmeSiteLosesNoVolume changes one setting after the README's steps, so that it need not wait for the night.
func TestDefaults_ReadmeSiteLosesNoVolume(t *testing.T) {
	s := newSite(t, "defaults", "")
	followReadme(s, parsePage(s.readmeInstallation()), 1)
	lost, operator, successor := s.Host(1), s.Host(2), s.Host(4)

	s.step("database", func(s site) {
		s.Local(s, `packaging/images/build "$1" postgres`, s.State)
		lost.Run(s, "controld supply add --unsigned "+s.copyToHost(1, "postgres.tar"))
		operator.WriteFile(s, "/root/database.yaml", readSourceFile(s.T, "test/suites/backup/testdata/database.yaml"))
		operator.Run(s, kubeconfigVariable+"kubectl label node "+lost.Name()+" example.com/data=true; kubectl apply -f /root/database.yaml")
		operator.Await(s, inDatabase+psql+"'CREATE TABLE IF NOT EXISTS acknowledged (id serial)'")
		operator.Await(s, "controld status", "database/data-postgres-0: not saved since the PVC was created; the next backup is at")
		operator.Run(s, "echo 'backupInterval: 3m' >>/etc/controld/controld.yaml; systemctl reload controld")
	})
	s.step("the namespace is deleted", func(s site) {
		awaitWriter := s.startWriter(operator)
		s.awaitScheduledCopies(operator)
		operator.Run(s, kubeconfigVariable+"kubectl delete namespace database --timeout=4m")
		awaitWriter()
		set := s.newestSetOfDatabase(operator)
		s.Log(operator.Run(s, "controld backup restore "+set.ID+" -n database --yes 2>&1"))
		s.expectRows(operator, "/root/acknowledged")
	})
	s.step("the host's disk is destroyed", func(s site) {
		s.startWriter(operator)
		operator.Run(s, "cp /root/acknowledged /root/before-backup")
		status := s.awaitScheduledCopies(operator)
		s.Logf("the copies are %+v", status.Copies)
		operator.Await(s, "controld status")
		lost.Kill(s)
		replace := fmt.Sprintf("controld node replace %s --with %s --powered-off", lost, successor)
		s.Log(operator.Await(s, replace+" --dry-run", "PVC database/data-postgres-0", "its backup in set"))
		_, printed, _ := strings.Cut(operator.Run(s, replace+" --yes"), "run these commands on it")
		printed, _, _ = strings.Cut(printed, "These steps remain")
		for line := range strings.Lines(printed) {
			if command, found := strings.CutPrefix(line, "  "); found && strings.HasPrefix(command, "noded join") {
				successor.Run(s, nodeSettings+"\n"+command)
			} else if found {
				successor.Run(s, command)
			}
		}
		operator.Await(s, "controld node replace "+lost.Name(), "has finished")
		s.expectRows(operator, "/root/before-backup")
		operator.AwaitEqual(s, kubeconfigVariable+"kubectl -n database get pod postgres-0 -o jsonpath={.spec.nodeName}", successor.Name())
	})
	s.step("the backups have two copies again", func(s site) {
		s.awaitScheduledCopies(operator)
		operator.Run(s, "echo 'backupInterval: 24h' >/etc/controld/controld.yaml; systemctl reload controld")
		s.Log(operator.Await(s, "controld backup verify"))
		s.Log(operator.Await(s, "controld status"))
	})
}

// startWriter returns when rows are being committed. The result waits until the database has stopped.
func (s site) startWriter(h testbed.Host) (wait func()) {
	rows := h.Run(s, "touch /root/acknowledged; wc -l </root/acknowledged")
	wait = sync.OnceFunc(func() { _, _ = h.Exec(s.Context(), nil, insertRows) }) // It ends with an error.
	go wait()
	s.Cleanup(wait)
	h.Await(s, "[ $(wc -l </root/acknowledged) -ge $(("+rows+" + 20)) ]")
	return wait
}

func (s site) expectRows(h testbed.Host, file string) {
	s.Helper()
	h.Await(s, inDatabase+psql+"'SELECT id FROM acknowledged' >/root/stored")
	if lost := h.Run(s, "grep -vxFf /root/stored "+file+" || [ $? = 1 ]"); lost != "" {
		s.Errorf("these rows were committed, and are lost: %v", strings.Fields(lost))
	}
	s.Logf("the database has all %s rows of %s", h.Run(s, "wc -l <"+file), file)
}

// awaitScheduledCopies waits until two hosts have a scheduled set of the database that starts after the call.
func (s site) awaitScheduledCopies(h testbed.Host) (status sitebackup.Status) {
	s.Helper()
	called := time.Now()
	poll.UntilNoError(s, 15*time.Minute, "two hosts have a new scheduled set", func() (err error) {
		if status, err = testbed.Decode[sitebackup.Status](h, "controld backup status -o json"); err != nil {
			return err
		}
		isNew := func(v sitebackup.VolumeStatus) bool {
			return v.Namespace == "database" && v.LastElsewhere.After(called)
		}
		if c := status.Copies; len(c) != 2 || c[0].NewestSet != c[1].NewestSet || !slices.ContainsFunc(status.Volumes, isNew) || !status.Backup.Scheduled {
			return fmt.Errorf("got the copies %+v, the run %+v and the volumes %+v", c, status.Backup, status.Volumes)
		}
		return nil
	}, poll.Every(3*time.Second))
	return status
}

func (s site) newestSetOfDatabase(h testbed.Host) sitebackup.SetInfo {
	list, err := testbed.Decode[sitebackup.SetList](h, "controld backup list -o json")
	testbed.Must(s, err)
	for _, set := range list.Sets {
		if slices.ContainsFunc(set.Volumes, func(v sitebackup.Volume) bool { return v.Namespace == "database" && v.Outcome == sitebackup.Saved }) {
			return set
		}
	}
	s.Fatalf("got the sets %+v, want one with the database", list.Sets)
	return sitebackup.SetInfo{}
}

// volumeWithPod takes the name of the PVC and of its Deployment.
const volumeWithPod = `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %[1]s}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {selector: {matchLabels: {app: %[1]s}}, template: {metadata: {labels: {app: %[1]s}},
 spec: {terminationGracePeriodSeconds: 1, volumes: [{name: data, persistentVolumeClaim: {claimName: %[1]s}}],
  containers: [{name: c, image: "tripod.local/postgres:1", command: [sleep, infinity], volumeMounts: [{name: data, mountPath: /data}]}]}}}}`

// TestDefaults_OnePeerWithLittleRoom keeps the second copy on a worker with a small disk.
func TestDefaults_OnePeerWithLittleRoom(t *testing.T) {
	s := site{t, testbed.New(t, testbed.Spec{Name: "little-room", Peers: 1, Spare: 1, Images: []string{"postgres"}, WaitLimit: 5 * time.Minute})}
	peer, worker := s.Host(1), s.Host(2)
	const (
		copyDir  = "/var/lib/noded/backups"
		checksum = "kubectl exec deployment/small -- sh -c 'sha256sum </data/file'"
	)
	var want string
	s.step("one host", func(s site) {
		peer.Run(s, "controld recovery-key --yes --recovery-key-file /root/recovery.key")
		worker.WriteFile(s, "/root/recovery.key", peer.Run(s, "cat /root/recovery.key"))
		peer.Await(s, "controld status")
		for name, mebibytes := range map[string]int{"small": 8, "large": 200} {
			s.Apply(s, "default", fmt.Sprintf(volumeWithPod, name))
			peer.Await(s, fmt.Sprintf("kubectl exec deployment/%s -- sh -ec 'head -c %d /dev/urandom >/data/file; sync /data/file'", name, mebibytes<<20))
		}
		want = peer.Run(s, checksum)
		peer.Await(s, "controld status || [ $? = 2 ]", "PVC default/large, default/small, because the site has only one host")
		peer.ExpectFailure(s, "controld backup create", "add a host")
	})
	s.step("too little room", func(s site) {
		worker.Run(s, "mount --mkdir -t tmpfs -o size=1150m,mode=700 tmpfs "+copyDir)
		worker.JoinNode(s, peer)
		peer.Await(s, "controld status", "the next backup is at")
		s.Log(peer.ExpectFailure(s, "controld backup create", "volume default/large was not backed up: there is no room for it", "on "+worker.Name()))
		status := peer.Await(s, "controld status || [ $? = 2 ]", "no other host has a recent copy of PVC default/large, because")
		s.Log(status, "\n", peer.Run(s, "controld backup status", "copy on "+worker.Name()))
		for _, used := range []string{worker.Run(s, "du -sm "+copyDir), peer.Run(s, "du -sm /var/lib/controld/backups")} {
			if mebibytes, err := strconv.Atoi(strings.Fields(used)[0]); err != nil || mebibytes < 8 || mebibytes > 40 {
				s.Errorf("got %s, want the MiB of the small volume and the reserve, without remains of the large one", used)
			}
		}
		peer.AwaitEqual(s, "kubectl get pods --field-selector status.phase=Running -o name | wc -l", "2")
	})
	s.step("opting out", func(s site) {
		peer.Run(s, "kubectl annotate pvc large "+sitebackup.ExcludeAnnotation+"=true")
		peer.Run(s, "controld backup create; controld backup pin latest")
		peer.Await(s, "controld status")
	})
	s.step("the peer's copy is lost", func(s site) {
		peer.Run(s, "rm -r /var/lib/controld/backups")
		peer.Run(s, "controld backup list", "pinned")
		peer.Run(s, "controld backup create; controld backup verify")
		peer.AwaitEqual(s, "ls /var/lib/controld/backups/tripod-backup/sets | wc -l", "3")
	})
	s.step("the peer is lost", func(s site) {
		peer.Kill(s)
		worker.Run(s, "noded reset --yes", "backups of the cluster's volumes are kept in "+copyDir)
		worker.ExpectFailure(s, "controld backup list", "/var/lib/noded/backups")
		worker.Run(s, `cp -r `+copyDir+` /var/backups/tripod; chown -R controld: /var/backups/tripod
echo "backupDirectory: {peer: $(hostname), path: /var/backups/tripod}" >>/etc/controld/controld.yaml`)
		s.Log(worker.ExpectFailure(s, "controld backup restore latest --site --yes --vip none --recovery-key /root/recovery.key 2>&1", "do not have the supply", "Next steps"))
		worker.JoinNode(s, worker)
		worker.AwaitEqual(s, checksum, want)
	})
}
