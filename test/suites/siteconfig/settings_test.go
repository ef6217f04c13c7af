//go:build cluster

package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// site is three peers, with a provider for logins.
type site struct {
	*testbed.Testbed
	issuer *issuer
}

func TestSettings(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{Name: "siteconfig", Peers: 3, Images: []string{"web"}, WaitLimit: 5 * time.Minute})
	s := site{Testbed: bed, issuer: newIssuer(t, bed)}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"missing-manifests", s.testMissingManifests},
		{"named-images", s.testNamedImages},
		{"edit", s.testEdit},
		{"login", s.testLogin},
		{"restart", s.testRestartForSetting},
		{"by-hand", s.testRestartsByHand},
		{"take-back", s.testTakeBack},
		{"power-cut", s.testPowerCutDuringApply},
		{"no-quorum", s.testWithoutQuorum},
		{"replace", s.testReplacedPeer},
		{"restore", s.testRestore},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// edit replaces the line of a key in controld.yaml.
func edit(key, value string) string {
	return fmt.Sprintf("sed -i '/^%s:/d' /etc/controld/controld.yaml; echo %s >>/etc/controld/controld.yaml; ", key, testbed.Quote(key+": "+value))
}

// apply applies a site file with the given text.
func apply(text string) string {
	return "printf '%s\\n' " + testbed.Quote(text) + " >/root/site.yaml; controld config apply --yes /root/site.yaml"
}

func (s site) followers(t *testing.T) []testbed.Host {
	t.Helper()
	leader := s.Leader(t)
	return slices.DeleteFunc(s.Peers(), func(h testbed.Host) bool { return h == leader })
}

// awaitEverywhere waits until all peers run with the site's settings, and these contain the text.
func (s site) awaitEverywhere(t *testing.T, text string) {
	t.Helper()
	for _, h := range s.Peers() {
		h.Await(t, "controld config", text)
	}
	s.Host(1).Await(t, "controld status >/root/status || test $? = 2; ! grep reconfigure /root/status")
	s.AwaitHealthy(t)
}

func (s site) processes(t *testing.T) (ids []string) {
	t.Helper()
	for _, h := range s.Peers() {
		ids = append(ids, h.Run(t, "systemctl show -P InvocationID controld"))
	}
	return ids
}

// writeThrough writes and reads through the virtual IP until the result is called, which fails the test if a request has failed.
func (s site) writeThrough(t *testing.T) (finish func()) {
	t.Helper()
	configMaps := s.Client(t).CoreV1().ConfigMaps("default")
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	var failures error
	requests := 0
	running.Go(func() {
		for ; delay.Sleep(ctx, 100*time.Millisecond); requests += 2 {
			created, err := configMaps.Create(t.Context(), &corev1.ConfigMap{GenerateName: "load-"}, metav1.CreateOptions{})
			if err == nil {
				_, err = configMaps.Get(t.Context(), created.Name, metav1.GetOptions{})
			}
			failures = errors.Join(failures, err)
		}
	})
	t.Cleanup(func() { stop(); running.Wait() })
	return func() {
		t.Helper()
		stop()
		running.Wait()
		if t.Logf("%d requests", requests); failures != nil || requests == 0 {
			t.Errorf("got %v in %d requests, want no failure", failures, requests)
		}
	}
}

func (s site) testEdit(t *testing.T) {
	before := s.processes(t)
	s.Host(2).Run(t, edit("snapshotKeep", "5")+"systemctl reload controld")
	for _, h := range s.Peers() {
		h.Run(t, "controld config", "# the site's value\nsnapshotKeep: 5")
	}
	s.Host(3).Run(t, apply("snapshotKeep: 6"))
	s.Host(3).ExpectFailure(t, apply("backupKeep: 2\nsnapshotKeep: 0"), "site.yaml:2", "snapshotKeep", "out of range")
	s.Host(2).ExpectFailure(t, edit("auditPolicy", "/etc/controld/missing.yaml")+"systemctl reload controld")
	if after := s.processes(t); !slices.Equal(before, after) {
		t.Errorf("got the processes %v, want %v without a restart", after, before)
	}
	s.Host(2).Run(t, "sed -i /^auditPolicy:/d /etc/controld/controld.yaml; systemctl reload controld; systemctl restart controld; kubectl --server https://$ADDRESS:6443 get --raw /readyz")
	s.Host(2).Run(t, "controld config", "this file's 5 does not apply\nsnapshotKeep: 6", "backupKeep: 7")
	s.Host(1).Run(t, "controld config export >/root/export.yaml; controld config diff /root/export.yaml; cat /root/export.yaml", "snapshotKeep: 6")
	s.Host(1).Run(t, "controld dns host set drift.example 192.0.2.1; controld config diff /root/export.yaml || echo exit $?", "drift.example", "exit 2")
	s.Host(1).Run(t, "controld config apply --yes /root/export.yaml; controld config diff /root/export.yaml")
}

func (s site) testRestartForSetting(t *testing.T) {
	const path = "/etc/controld/authentication.yaml"
	editor, finish := s.Host(2), s.writeThrough(t)
	editor.WriteFile(t, path, s.issuer.configuration("first:"))
	editor.Run(t, "chmod 644 "+path+"; "+edit("authenticationConfig", path)+"systemctl reload controld")
	for _, h := range s.Peers() {
		s.issuer.awaitLogin(t, h, "first:")
	}
	s.awaitEverywhere(t, "authenticationConfig")
	finish()

	before := s.processes(t)
	editor.WriteFile(t, path, s.issuer.configuration("second:"))
	for _, h := range s.Peers() {
		s.issuer.awaitLogin(t, h, "second:")
	}
	if after := s.processes(t); !slices.Equal(before, after) {
		t.Errorf("got the processes %v, want %v, because this file is reloaded", after, before)
	}
}

// testRestartsByHand follows the procedure of 0.2.0.
func (s site) testRestartsByHand(t *testing.T) {
	for _, h := range s.Peers() {
		h.Run(t, edit("podEvictionWait", "4m")+"systemctl restart controld")
		testbed.Must(t, s.Cluster().Whole())
	}
	before := s.processes(t)
	s.awaitEverywhere(t, "podEvictionWait: 4m")
	if after := s.processes(t); !slices.Equal(before, after) {
		t.Errorf("got the processes %v, want %v without further restarts", after, before)
	}
}

// lockOut passes every check of the file, but its webhook does not exist, and denies what RBAC would allow.
const lockOut = `
cat >/root/hook.kubeconfig <<E
{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "https://127.0.0.1:9"}}]}
E
cat >/root/authorization.yaml <<E
apiVersion: apiserver.config.k8s.io/v1
kind: AuthorizationConfiguration
authorizers:
- {type: Node, name: node}
- type: Webhook
  name: policy
  webhook: {timeout: 1s, failurePolicy: Deny, subjectAccessReviewVersion: v1, matchConditionSubjectAccessReviewVersion: v1,
    connectionInfo: {type: KubeConfigFile, kubeConfigFile: /root/hook.kubeconfig}}
- {type: RBAC, name: rbac}
E
`

func (s site) testTakeBack(t *testing.T) {
	before, finish := s.processes(t), s.writeThrough(t)
	t.Log(s.Leader(t).ExpectFailure(t, lockOut+apply("authorizationConfig: authorization.yaml"), "authorizationConfig", "127.0.0.1:9"))
	s.AwaitHealthy(t)
	finish()
	restarted := 0
	for i, id := range s.processes(t) {
		if id != before[i] {
			restarted++
		}
	}
	if restarted != 1 {
		t.Errorf("got %d restarted peers, want only the first", restarted)
	}
	s.Host(1).Run(t, "controld config export", `authorizationConfig: ""`)
	s.Host(1).ExpectFailure(t, "controld status", "was taken back")
	s.Host(1).Run(t, "controld config export | controld config apply --yes -")
	s.AwaitNoWarnings(t)
}

func (s site) testPowerCutDuringApply(t *testing.T) {
	const file = "maxRequestsInFlight: 300\ndns: {hosts: {after.example: [192.0.2.2]}}"
	leader, followers := s.Leader(t), s.followers(t)
	var interrupted sync.WaitGroup
	interrupted.Go(func() { _, _ = leader.Try(apply(file)) })
	followers[0].Await(t, "for i in $(seq 100); do grep -q maxRequestsInFlight /var/lib/controld/site/settings.json && exit; sleep 0.1; done; exit 1")
	leader.Kill(t)
	interrupted.Wait()
	followers[0].Await(t, "controld config export >/root/export.yaml; ! grep after.example /root/export.yaml")
	leader.Start(t)
	t.Log(followers[0].Run(t, apply(file)))
	before := s.processes(t)
	followers[1].Run(t, "controld config export", "maxRequestsInFlight: 300", "after.example")
	if out := followers[0].Run(t, "controld config diff /root/site.yaml >&2; controld config apply --yes -o json /root/site.yaml"); !strings.Contains(out, `"changed": false`) {
		t.Errorf("got %s from a third run, want no change", out)
	}
	s.awaitEverywhere(t, "maxRequestsInFlight: 300")
	if after := s.processes(t); !slices.Equal(before, after) {
		t.Errorf("got the processes %v, want %v, because apply has waited for all restarts", after, before)
	}
}

func (s site) testWithoutQuorum(t *testing.T) {
	alone := s.Host(1)
	s.Host(2).Run(t, "systemctl stop controld")
	s.Host(3).Run(t, "systemctl stop controld")
	alone.Run(t, edit("snapshotKeep", "9")+"systemctl restart controld; controld snapshot save --allow-stale")
	alone.Run(t, "controld config", "maxRequestsInFlight: 300", "the site does not have it yet\nsnapshotKeep: 9")
	s.Host(2).Run(t, "systemctl start controld")
	s.Host(3).Run(t, "systemctl start controld")
	s.awaitEverywhere(t, "snapshotKeep: 9")
}

func (s site) testReplacedPeer(t *testing.T) {
	operator, replaced := s.Host(1), s.Host(3)
	operator.Run(t, "install -d -o controld -g controld /var/backups/site; "+apply(fmt.Sprintf("backupDirectory: {peer: %s, path: /var/backups/site}\nbackupInterval: 0s", operator)))
	operator.Run(t, "controld recovery-key --yes --recovery-key-file /root/recovery.key; controld backup init --recovery-key /root/recovery.key")
	replaced.Run(t, "systemctl stop controld")
	operator.Await(t, "controld member remove --yes "+replaced.Name())
	replaced.Run(t, "controld reset --yes; test ! -e /var/lib/controld/site; : >/etc/controld/controld.yaml")
	replaced.JoinPeer(t, operator)
	s.issuer.awaitLogin(t, replaced, "second:")
	testbed.Await(t, "the new peer to lead", func() error {
		leader := s.Leader(t)
		if leader == replaced {
			return nil
		}
		other := s.Host(3 - leader.Number) // Without it, only the new peer can take over.
		other.Run(t, "systemctl stop controld")
		_, err := leader.Try("controld member step-down --yes")
		other.Run(t, "systemctl start controld")
		return errors.Join(err, errors.New("another peer leads"))
	})
	operator.Run(t, apply("backupInterval: 1m"))
	operator.Await(t, "controld backup list", "complete")
	if leader := s.Leader(t); leader != replaced {
		t.Errorf("got the leader %s, want the new peer to have made the backup", leader)
	}
	operator.Run(t, apply("backupInterval: 24h"))
}

// testRestore shows that a restore keeps the newer settings.
func (s site) testRestore(t *testing.T) {
	h := s.Host(2)
	h.Run(t, "controld snapshot save; "+apply("snapshotKeep: 11\nmaxRequestsInFlight: 350"))
	h.Run(t, "controld snapshot restore --yes $(ls -t /var/lib/controld/snapshots/*.db | head -1)", "the site's settings")
	s.awaitEverywhere(t, "snapshotKeep: 11")
	for _, peer := range s.Peers() {
		peer.Run(t, "controld config export", "maxRequestsInFlight: 350")
		s.issuer.awaitLogin(t, peer, "second:")
	}
}
