//go:build cluster

package notify

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	settings = `notifyMail: {server: "%[1]s:5587", from: tripod@example.com, to: [ops@example.com], username: tripod,
  passwordFile: /root/mail-password, caFile: /root/mail-ca.crt}
notifySyslog: {server: "tcp://%[1]s:5514"}
backupInterval: 0s
backupVerifyInterval: 0s
backupDirectory: {peer: %[2]s, path: /var/backups/notify}
`
	volumeWithPod = `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, annotations: {backup.tripod.dev/exclude: "true"}},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: writer}, spec: {terminationGracePeriodSeconds: 1, volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
 containers: [{name: c, image: "tripod.local/client:1", command: [sleep, infinity], volumeMounts: [{name: data, mountPath: /data}]}]}}`
	mailOutage = 5 * time.Minute
)

// site is three peers, and a host that receives their messages.
type site struct {
	*testbed.Testbed
	receiver testbed.Host
	// inbox returns the messages of the channel that the step observes.
	inbox func() ([]message, error)
}

func TestNotifications(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{Name: "notify", Peers: 3, Bare: 1, Images: []string{"client"}, WaitLimit: 5 * time.Minute})
	s := site{Testbed: bed, receiver: bed.Host(4)}
	s.inbox = s.mails
	s.setUp(t)
	s.step(t, "failed-backup", s.testFailedBackup)
	s.step(t, "power-cut", s.testPowerCut)

	// The next two steps observe syslog. Their mails must outlast the outage, and the loss of the leader that queued them.
	s.receiver.Run(t, "systemctl stop receiver-mail")
	stopped := time.Now()
	s.inbox = s.syslogMessages
	s.step(t, "full-pvc", s.testFullPVC)
	s.step(t, "lost-quorum", s.testLostQuorum)
	s.step(t, "mail-outage", func(t *testing.T) {
		s.Host(1).ExpectFailure(t, "controld notify test", "mail: failed", "Next step: Check the address", "syslog: sent")
		s.Host(1).Run(t, "sleep "+fmt.Sprint(int(max(mailOutage-time.Since(stopped), 0).Seconds())+1))
		s.start(t, "mail")
		s.awaitSameMail(t)
	})
	if _, err := s.receiver.Try("systemctl is-active receiver-mail"); err != nil {
		s.start(t, "mail")
	}
	s.step(t, "upgrade", s.testUpgrade)
}

// step continues after a failure, and then logs what the servers and the peers know.
func (s site) step(t *testing.T, name string, run func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Cleanup(func() {
			if t.Failed() {
				s.logState(t)
			}
			for _, h := range s.Peers() {
				h.Start(t)
			}
		})
		s.awaitRecovery(t)
		run(t)
	})
}

// awaitRecovery is like AwaitNoWarnings, but accepts the warning about the stopped mail server.
func (s site) awaitRecovery(t *testing.T) {
	t.Helper()
	s.AwaitHealthy(t)
	for _, h := range s.Peers() {
		testbed.Await(t, "the end of the warnings on "+h.Name(), func() error {
			status, err := h.Status()
			if err != nil {
				return err
			}
			isAboutMail := func(w health.Warning) bool { return w.Code == health.NotificationsFailing }
			if rest := slices.DeleteFunc(health.Problems(status.Health), isAboutMail); len(rest) > 0 {
				return fmt.Errorf("got %q", health.Messages(rest))
			}
			return nil
		})
	}
}

func (s site) logState(t *testing.T) {
	t.Log(s.receiver.Try("tail -n 30 " + serverDir + "/syslog " + serverDir + "/mail/*log; journalctl -n 20 -u 'receiver-*'"))
	for _, h := range s.Peers() {
		t.Log(h.Try("hostname; controld notify 2>&1 || true; controld status 2>&1 || true; journalctl -u controld | grep -i notif | tail -n 20"))
	}
}

func (s site) setUp(t *testing.T) {
	defer func() {
		if t.Failed() {
			s.logState(t)
		}
	}()
	operator := s.Host(1)
	operator.WriteFile(t, "/root/mail-ca.crt", s.startServers(t))
	operator.WriteFile(t, "/root/mail-password", mailPassword+"\n")
	operator.WriteFile(t, "/root/site.yaml", fmt.Sprintf(settings, s.receiver.Addr(), operator.Name()))
	operator.Run(t, `install -d -m 700 -o controld /var/backups/notify
		[ -e /root/recovery.key ] || controld recovery-key --yes --recovery-key-file /root/recovery.key
		controld config apply --yes /root/site.yaml`)
	operator.Await(t, "controld backup init --recovery-key /root/recovery.key")
	for _, h := range s.Peers() { // Only the operator's host has the files.
		h.Await(t, "controld notify test", "mail: the server has accepted", "syslog: sent")
	}
	operator.Run(t, "controld notify silence ceph-unhealthy --for 1h; controld notify; controld notify unsilence ceph-unhealthy", "SILENCED", "has ended")
	operator.ExpectFailure(t, "controld notify silence nothing", "no warning has the code")
}

// incident is a fault with its repair.
type incident struct {
	// witness is a peer whose status shows the warning.
	witness     testbed.Host
	code        health.Code
	where       string
	cause, mend func()
}

// check expects one message within a minute of the warning, and one after the repair.
func (s site) check(t *testing.T, i incident) {
	before, err := s.inbox()
	testbed.Must(t, err)
	var got []message
	awaitMessages := func(count int) {
		t.Helper()
		testbed.Await(t, fmt.Sprintf("message %d of the incident", count), func() error {
			all, err := s.inbox()
			if err != nil {
				return err
			}
			// The end of a warning of the setup or of an earlier step comes some time after the status is clean.
			got = slices.DeleteFunc(all[len(before):], func(m message) bool { return m.isEnd() && !strings.Contains(m.text, string(i.code)) })
			if len(got) < count {
				return fmt.Errorf("got %q", titles(got))
			}
			return nil
		})
	}
	i.cause()
	testbed.Await(t, "the warning "+string(i.code), func() error {
		status, err := i.witness.Status()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(status.Health, func(w health.Warning) bool { return w.Code == i.code }) {
			return fmt.Errorf("got the warnings %q", health.Messages(status.Health))
		}
		return nil
	})
	warned := time.Now()
	awaitMessages(1)
	took := time.Since(warned).Round(time.Second)
	if t.Logf("%q arrived %v after the warning", got[0].title, took); took > time.Minute {
		t.Errorf("got the message after %v, want it within a minute", took)
	}
	for _, want := range []string{"What: ", i.where, "Since: ", "Next step: ", "Code: " + string(i.code)} {
		if !strings.Contains(got[0].text, want) {
			t.Errorf("got the text %q, want %q in it", got[0].text, want)
		}
	}
	i.mend()
	s.awaitRecovery(t)
	awaitMessages(2)
	if len(got) != 2 || !got[1].isEnd() {
		t.Errorf("got %q, want the beginning and the end of %s", got, i.code)
	}
}

// testFailedBackup blocks the leader's staging directory. An unusable destination would refuse the command before a run begins.
func (s site) testFailedBackup(t *testing.T) {
	const (
		tmp     = "/var/lib/controld/tmp"
		block   = "[ -d " + tmp + " ] || install -d -m 700 -o controld -g controld " + tmp + "; mkdir -p " + tmp + "/backup-site/owned-by-root"
		unblock = "rm -rf " + tmp + "/backup-site"
	)
	operator := s.Host(1)
	onPeers := func(script string) {
		for _, h := range s.Peers() {
			h.Run(t, script)
		}
	}
	t.Cleanup(func() {
		if t.Failed() { // The warning would fail the other steps.
			onPeers(unblock)
			t.Log(operator.Try("controld backup create"))
		}
	})
	s.check(t, incident{
		witness: operator, code: health.BackupFailing, where: "Where: site ",
		cause: func() { onPeers(block); operator.ExpectFailure(t, "controld backup create") },
		mend:  func() { onPeers(unblock); operator.Await(t, "controld backup create") },
	})
}

func (s site) followers(t *testing.T) []testbed.Host {
	leader := s.Leader(t)
	return slices.DeleteFunc(s.Peers(), func(h testbed.Host) bool { return h == leader })
}

// testPowerCut takes the leader, so that its successor has to send.
func (s site) testPowerCut(t *testing.T) {
	victim, witness := s.Leader(t), s.followers(t)[0]
	s.check(t, incident{
		witness: witness, code: health.PeerUnreachable, where: "host " + victim.Name(),
		cause: func() { victim.Kill(t) },
		mend: func() {
			witness.Await(t, "controld status 2>&1 || true", string(health.NodeNotReady))
			victim.Start(t)
		},
	})
}

func (s site) testFullPVC(t *testing.T) {
	operator := s.Host(1)
	s.Apply(t, "default", volumeWithPod)
	operator.Await(t, "kubectl exec writer -- true")
	t.Cleanup(func() { operator.Run(t, "kubectl delete --wait=false pod/writer pvc/data") })
	s.check(t, incident{
		witness: s.Leader(t), code: health.VolumeFull, where: "default/data",
		cause: func() {
			operator.ExpectFailure(t, "kubectl exec writer -- dd if=/dev/zero of=/data/file bs=1M count=400 conv=fsync", "No space left")
		},
		mend: func() { operator.Run(t, "kubectl exec writer -- rm /data/file") },
	})
}

func (s site) testLostQuorum(t *testing.T) {
	followers := s.followers(t)
	victims := []testbed.Host{s.Leader(t), followers[0]}
	s.check(t, incident{
		witness: followers[1], code: health.QuorumLost, where: "peer " + followers[1].Name(),
		cause: func() { victims[0].Kill(t); victims[1].Kill(t) },
		mend:  func() { victims[0].Start(t); victims[1].Start(t) },
	})
}

// testUpgrade needs no wait at its end, because only a warning that still exists can be announced.
func (s site) testUpgrade(t *testing.T) {
	before, err := s.syslogMessages()
	testbed.Must(t, err)
	s.Local(t, `test/fleet/upgrade-bundle "$TRIPOD_FILES/upgrade.tar"`)
	s.Host(1).Run(t, "controld supply add /srv/files/upgrade.tar; controld upgrade", "+next")
	s.awaitRecovery(t)
	s.Host(1).Await(t, "controld notify", "syslog: 0 messages waiting")
	after, err := s.syslogMessages()
	testbed.Must(t, err)
	if began := slices.DeleteFunc(after[len(before):], message.isEnd); len(began) > 0 { // Only an earlier warning can end.
		t.Errorf("got %q during the upgrade, want no message", began)
	}
	for _, h := range s.Peers() {
		h.Run(t, "journalctl -u controld >/root/journal; if grep correct-hors[e] /root/journal; then exit 1; fi")
	}
}
