//go:build cluster

package backup

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	sb "github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// resticDump returns a script that prints a volume's file from the directory destination with restic and the recovery key.
func resticDump(set sb.SetInfo, volume sb.Volume, file string) string {
	return fmt.Sprintf(`cd %s/tripod-backup/repositories
		restic() { /usr/lib/tripod/restic --no-lock --no-cache "$@"; }
		grep ^AGE-SECRET-KEY %s >/root/key
		restic -r %s -p /root/key dump %s /passwords/%[5]s >/root/password
		restic -r %[5]s -p /root/password dump %s %s`,
		directoryPath, recoveryKey, set.Site.Repository, set.Site.Snapshot, volume.Data.Repository, volume.Data.Snapshot, file)
}

func (s site) readWithResticAlone(t *testing.T, _ destination) {
	want, set := s.writeRandom(t, 1), s.backUp(t)
	s.diskPeer.Run(t, resticDump(set, expectVolume(t, set, writerPVC, sb.Saved), "/random")+" | sha256sum", want)
}

const hooksPVC, hookCalls = "hooks/data-hooks-0", "kubectl -n hooks exec hooks-0 -- cat /data/calls"

func (s site) runHooks(t *testing.T, _ destination) {
	s.deploy(t, "hooks")
	set := s.backUp(t)
	if got := s.diskPeer.Run(t, resticDump(set, expectVolume(t, set, hooksPVC, sb.Saved), "/calls")); got != "pre" {
		t.Errorf("got the calls %q in the backup, want only the pre hook's", got)
	}
	s.operator.AwaitEqual(t, hookCalls, "pre\npost")

	s.operator.Run(t, "kubectl -n hooks exec hooks-0 -- touch /data/fail")
	if got := s.expectPartialSet(t, start(t, s.operator, createCommand)(), hooksPVC).Reason; !strings.Contains(got, "hook") {
		t.Errorf("got the reason %q, want the failed hook", got)
	}
	expectVolume(t, s.sets(t)[0], writerPVC, sb.Saved)
	s.operator.AwaitEqual(t, hookCalls, "pre\npost\npre\npost")
}

func (s site) optOut(t *testing.T, _ destination) {
	t.Cleanup(func() { s.operator.Run(t, "kubectl annotate pvc/writer namespace/default "+sb.ExcludeAnnotation+"-") })
	for _, object := range []string{"pvc/writer", "namespace/default"} {
		annotate := "kubectl annotate " + object + " " + sb.ExcludeAnnotation
		s.operator.Run(t, annotate+"=true")
		if got := expectVolume(t, s.backUp(t), writerPVC, sb.Excluded).Data; got != (sb.Data{}) {
			t.Errorf("got the data %+v although %s opts out, want none", got, object)
		}
		s.operator.Run(t, annotate+"-")
	}
}

// checkNodeAccess uses the nodes' certificates at the leader's gateway, during and after the worker's job.
func (s site) checkNodeAccess(t *testing.T, _ destination) {
	set, leader := s.backUp(t), s.Leader(t)
	data := expectVolume(t, set, writerPVC, sb.Saved).Data
	snapshot, config := data.Repository+"/snapshots/"+data.Snapshot, leader.RESTConfig(t)
	expect := func(node testbed.Host, method, path string, want int) {
		t.Helper()
		config.CertData = []byte(node.Run(t, "cat /var/lib/noded/pki/client.pem"))
		config.KeyData = config.CertData
		client, err := rest.HTTPClientFor(config)
		testbed.Must(t, err)
		request, err := http.NewRequestWithContext(t.Context(), method, config.Host+sb.GatewayPath+path, nil)
		testbed.Must(t, err)
		response, err := client.Do(request)
		testbed.Must(t, err)
		defer response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("%s %s as node %s: got %s, want %d", method, path, node, response.Status, want)
		}
	}
	s.startSlowBackup(t)
	expect(s.worker, http.MethodDelete, snapshot, http.StatusForbidden)
	expect(s.worker, http.MethodGet, set.Site.Repository+"/config", http.StatusForbidden)
	expect(s.Host(3), http.MethodGet, snapshot, http.StatusForbidden)
	expect(s.worker, http.MethodGet, snapshot, http.StatusOK)
	s.operator.Run(t, "controld backup cancel")
	expect(s.worker, http.MethodGet, snapshot, http.StatusForbidden)
}

func (s site) runSchedule(t *testing.T, d destination) {
	s.writeRandom(t, 8)
	manual := s.backUp(t)
	s.writeRandom(t, 1)
	s.useDestination(t, d, everyMinute)
	succeededAfter := func(run *sb.Run, after time.Time) bool {
		return run != nil && run.Scheduled && run.Phase == sb.PhaseSucceeded && len(run.Problems) == 0 && !run.Started.Before(after)
	}
	backup := s.awaitStatus(t, "a scheduled backup succeeds", func(got sb.Status) bool { return succeededAfter(got.Backup, manual.Finished) }).Backup
	s.operator.Await(t, "controld backup delete --yes "+manual.ID) // Scheduled sets do not displace it.
	testbed.Await(t, "retention leaves one scheduled set and its data", func() error {
		var stored int64
		for _, size := range d.packs(t) {
			stored += size
		}
		if sets := s.sets(t); len(sets) != 1 || !sets[0].Scheduled || stored > 4<<20 {
			return fmt.Errorf("got %d bytes in the packs of %+v", stored, sets)
		}
		return nil
	})
	s.awaitStatus(t, "a scheduled verification succeeds", func(got sb.Status) bool { return succeededAfter(got.Verify, backup.Finished) })
	for _, h := range s.Peers() {
		h.Await(t, `kubectl --server https://$ADDRESS:6443 get --raw /metrics | awk -v since=`+strconv.FormatInt(backup.Started.Unix(), 10)+` '/^controld_backup_/ && $NF >= since'`,
			"controld_backup_last_success_timestamp_seconds", "controld_backup_last_verified_timestamp_seconds", `persistentvolumeclaim="writer"`)
	}
}
