//go:build cluster

package replacement

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/cephsite"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	maxCommands = 5
	checksum    = "kubectl exec db-0 -- sh -c 'sha256sum </volume/data'"
	// describeCeph prints the section storage of the site file.
	describeCeph = "controld config export | awk '/^[a-z]/ { inside = /^storage:/ } inside'"

	// database can run only on the node with the label and the taint.
	database = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {selector: {matchLabels: {app: db}},
 volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}}],
 template: {metadata: {labels: {app: db}}, spec: {nodeSelector: {site/role: db}, tolerations: [{key: site/role, operator: Exists}], terminationGracePeriodSeconds: 1,
  containers: [{name: c, image: "tripod.local/postgres:1", command: [sh, -c, 'ls /volume/data || touch /volume/started-empty-$(date +%s); exec sleep infinity'],
   volumeMounts: [{name: data, mountPath: /volume}]}]}}}}`

	// backupScript keeps the directory on a real file system, but controld may write only below /mnt.
	backupScript = `install -d -m 700 -o controld /var/lib/containerd/backups; mount --mkdir --bind /var/lib/containerd/backups /mnt/backup
printf 'backupInterval: 1m\nbackupVerifyInterval: 0s\nbackupDirectory: {peer: %s, path: /mnt/backup}\n' "$(hostname)" >>/etc/controld/controld.yaml
systemctl reload controld
controld recovery-key --yes --recovery-key-file /root/recovery.key`

	bundleScript = `. /etc/os-release
BUNDLE_CEPH=1 BUNDLE_RELEASES=${FLEET_RELEASE:-$VERSION_CODENAME} packaging/build-repo .tripod/deb "$TRIPOD_FILES/bundle.tar"`
)

// site has three peers. The new host is bare, and gets the lost one's name.
type site struct {
	*testbed.Testbed
	operator, lost, successor testbed.Host
}

func TestReplace_LostHostNeedsFiveCommands(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{Name: "replacement", Peers: 3, Bare: 1, Images: []string{"postgres"}, BeforeBoot: cephsite.BuildBundle, WaitLimit: 10 * time.Minute})
	s := site{Testbed: bed, operator: bed.Host(1), lost: bed.Host(3), successor: bed.Host(4)}
	name := s.lost.Name()
	want := s.setUp(t)
	claimUID := s.operator.Run(t, "kubectl get pvc data-db-0 -o jsonpath={.metadata.uid}")
	cephBefore := s.operator.Run(t, describeCeph, cephsite.DiskDir+"/first")

	replace := strings.ReplaceAll(commandOfPage(t), "host3", name)
	s.operator.ExpectFailure(t, replace+" --yes", "may be running")
	s.lost.Kill(t)
	s.operator.Await(t, replace+" --dry-run", "Peer", "site/role=db", "Ceph monitor", "Ceph OSD", cephsite.DiskDir+"/first", "PVC default/data-db-0", "its backup in set")
	s.operator.ExpectFailure(t, "controld node replace "+name+" --yes", "--powered-off")

	s.runCommands(t, replace)
	s.operator.Await(t, "controld node replace "+name, "has finished")

	s.operator.Await(t, "kubectl get node "+name+" -o 'jsonpath={.metadata.labels.site/role} {.spec.taints[*].key} {.status.addresses[*].address}'", "db site/role ", s.successor.Addr())
	s.operator.Await(t, "controld storage", "HEALTH_OK")
	s.operator.Await(t, "ceph status", "mon: 3 daemons", "3 osds: 3 up")
	s.operator.AwaitEqual(t, describeCeph, cephBefore)
	s.operator.AwaitEqual(t, checksum, want)
	s.operator.Run(t, "kubectl exec db-0 -- sh -c '! ls /volume/started-empty-*'")
	s.operator.AwaitEqual(t, "kubectl get pvc -A -o 'jsonpath={.items[*].metadata.uid} {.items[*].status.phase}'", claimUID+" Bound")
	s.operator.AwaitEqual(t, "kubectl get pv -o name | wc -l", "1")

	s.makeSuccessorLeader(t)
	s.awaitScheduledBackup(t, time.Now())
	if status, err := s.operator.Status(); err != nil || status.Leader != name {
		t.Errorf("got the leader %q and %v after the backup, want %s", status.Leader, err, name)
	}

	s.lost.Start(t)
	s.lost.Await(t, "journalctl -b -u noded | grep -i -e unauthorized -e 'provide credentials'")
	s.operator.Run(t, "kubectl get node "+name+" -o 'jsonpath={.status.addresses[*].address}'", s.successor.Addr())
	s.operator.AwaitEqual(t, checksum, want)
}

// setUp returns the checksum of the data, once a backup has it.
func (s site) setUp(t *testing.T) string {
	s.Local(t, bundleScript)
	s.operator.Run(t, "controld supply add /srv/files/bundle.tar")
	testbed.Must(t, cephsite.Enable(s.Testbed))
	s.operator.Run(t, fmt.Sprintf("kubectl label node %s site/role=db; kubectl taint node %[1]s site/role=db:NoSchedule", s.lost))
	s.Apply(t, "default", database)
	s.operator.Await(t, "kubectl exec db-0 -- sh -euc 'head -c 8000000 /dev/urandom >/volume/data; rm /volume/started-empty-*; sync /volume/data /volume'")
	written := time.Now()
	s.operator.Run(t, backupScript)
	s.operator.Await(t, "controld backup init --recovery-key /root/recovery.key")
	s.awaitScheduledBackup(t, written)
	s.operator.Await(t, "controld storage", "HEALTH_OK")
	return s.operator.Run(t, checksum)
}

// commandOfPage returns the command in the first sh block of the manual's page.
func commandOfPage(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join(fleet.Top(), "docs/operate/replace-a-host.md"))
	testbed.Must(t, err)
	block := regexp.MustCompile("(?s)```sh\n(.*?)```").FindSubmatch(page)
	if block == nil || strings.Contains(strings.TrimSpace(string(block[1])), "\n") {
		t.Fatalf("got the block %q, want one command", block)
	}
	return strings.TrimSpace(string(block[1]))
}

// runCommands replaces the host. Beyond the counted commands, it only does what the installation of an operating system and
// a disk would do, and gives noded the settings for hosts that share one machine.
func (s site) runCommands(t *testing.T, replace string) {
	s.successor.Run(t, fmt.Sprintf("hostname %s; hostname >/etc/hostname", s.lost))
	testbed.Must(t, cephsite.CreateDisk(s.successor, "first"))

	output := s.operator.Run(t, replace+" --yes")
	_, printed, _ := strings.Cut(output, "run these commands on it")
	printed, _, _ = strings.Cut(printed, "These steps remain")
	count := 1
	for line := range strings.Lines(printed) {
		command, found := strings.CutPrefix(line, "  ")
		if !found {
			continue
		}
		count += 1 + strings.Count(command, "&& apt-get install")
		if strings.HasPrefix(command, "noded join") {
			s.successor.ConfigureNode(t)
			s.successor.Run(t, "sed -i 's/memory: 2Gi/memory: "+cephsite.Memory+"/' /etc/noded/noded.yaml")
			s.operator.Await(t, "controld status || true", "host-replacement")
			s.operator.Run(t, "controld member step-down --yes")
		}
		s.successor.Run(t, command)
	}
	if count == 1 || count > maxCommands {
		t.Fatalf("got %d commands, want at most %d, in:\n%s", count, maxCommands, output)
	}
}

// makeSuccessorLeader also checks that it votes in place of the lost peer.
func (s site) makeSuccessorLeader(t *testing.T) {
	testbed.Await(t, "the new peer leads", func() error {
		status, err := s.operator.Status()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(status.Peers, func(p peer.PeerStatus) bool { return p.Name == s.lost.Name() && p.Voter && p.Reachable })
		if i < 0 || len(status.Peers) != 3 {
			return fmt.Errorf("got the peers %+v, want three, with the new one as a voter", status.Peers)
		}
		if status.Leader == s.lost.Name() {
			return nil
		}
		leader, found := s.HostNamed(status.Leader)
		if !found {
			return errors.New("there is no leader")
		}
		_, err = leader.Etcdctl("move-leader", status.Peers[i].ID)
		return errors.Join(fmt.Errorf("%s leads", leader), err)
	})
}

// awaitScheduledBackup waits for a scheduled set that began after a time and has the volume's data.
func (s site) awaitScheduledBackup(t *testing.T, after time.Time) {
	testbed.Await(t, "a scheduled backup has saved the volume", func() error {
		list, err := testbed.Decode[sitebackup.SetList](s.operator, "controld backup list -o json")
		if err != nil {
			return err
		}
		isSaved := func(v sitebackup.Volume) bool { return v.Name == "data-db-0" && v.Outcome == sitebackup.Saved }
		for _, set := range list.Sets {
			if set.Scheduled && set.Started.After(after) && slices.ContainsFunc(set.Volumes, isSaved) {
				return nil
			}
		}
		return fmt.Errorf("none of the %d sets is new and has the volume", len(list.Sets))
	})
}
