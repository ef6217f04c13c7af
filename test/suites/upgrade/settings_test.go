//go:build cluster

package upgrade

import (
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// Each of these files has an effect that the defaults lack.
const writeSettingFiles = `cd /etc/controld
echo 'apiVersion: audit.k8s.io/v1
kind: Policy
rules: [{level: Request, verbs: [create], resources: [{resources: [configmaps]}]}]' >audit.yaml
echo 'apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
anonymous: {enabled: true, conditions: [{path: /livez}, {path: /readyz}, {path: /healthz}, {path: /metrics}]}' >authentication.yaml
echo 'apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles: [{schedulerName: default-scheduler}, {schedulerName: second}]' >scheduler.yaml
chmod 644 audit.yaml authentication.yaml scheduler.yaml
install -d -o controld -g controld /var/backups/tripod`

// TestUpgrade_KeepsSettings upgrades a cluster of 0.2.0, in which each peer has its own settings. The upgrade stops while
// two values differ. Afterwards the settings are the site's, and a rollback is refused while it would lose one.
func TestUpgrade_KeepsSettings(t *testing.T) {
	requireHistory(t)
	bed := testbed.New(t, testbed.Spec{WaitLimit: 5 * time.Minute, Peers: 3, Version: "07cc3d6"})
	operator, differing, omitting := bed.Host(1), bed.Host(2), bed.Host(3)
	oldVersion, newVersion := controldVersions(t, bed)[0], bed.Local(t, "dpkg-deb --field .tripod/deb/controld_*.deb Version")
	for _, h := range bed.Peers() {
		h.Run(t, writeSettingFiles)
		setLine(t, h, "authenticationConfig", "/etc/controld/authentication.yaml")
		setLine(t, h, "schedulerConfig", "/etc/controld/scheduler.yaml")
		setLine(t, h, "backupDirectory", fmt.Sprintf("{peer: %s, path: /var/backups/tripod}", operator))
		setLine(t, h, "backupInterval", "0s")
		setLine(t, h, "snapshotKeep", "5")
		setLine(t, h, "backupKeep", "3")
		if h == differing {
			setLine(t, h, "backupKeep", "9")
		}
		if h != omitting {
			setLine(t, h, "auditPolicy", "/etc/controld/audit.yaml")
		}
		h.Run(t, "systemctl restart controld")
		bed.AwaitHealthy(t)
	}
	operator.Run(t, "umask 077; controld recovery-key >/root/recovery.key")
	operator.Await(t, "controld backup init --recovery-key /root/recovery.key")
	operator.Run(t, "controld backup create")
	operator.Run(t, "controld supply add /srv/repo")
	bed.Local(t, `cp "$1" "$TRIPOD_FILES/upgrade.tar"`, bed.Bundle(t))
	operator.Run(t, "controld supply add /srv/files/upgrade.tar")
	bed.AwaitNoWarnings(t)

	bothValues := []string{"backupKeep is", "3 on " + operator.Name(), "9 on " + differing.Name(), "systemctl reload controld"}
	for range 2 { // Resuming without a fix stops again.
		t.Log(operator.ExpectFailure(t, "controld upgrade", bothValues...))
		if unchanged := slices.DeleteFunc(controldVersions(t, bed), func(v string) bool { return v != oldVersion }); len(unchanged) != 2 {
			t.Fatalf("got %d peers with %s, want all but the first", len(unchanged), oldVersion)
		}
	}
	bed.Leader(t).ExpectFailure(t, "controld upgrade status", bothValues...)

	setLine(t, differing, "backupKeep", "3")
	differing.Run(t, "systemctl reload controld")
	operator.Run(t, "controld upgrade", "the hosts have "+newVersion)
	for _, h := range bed.Peers() {
		h.Await(t, "controld config export", "backupKeep: 3", "snapshotKeep: 5", "/var/backups/tripod", "files/auditPolicy.yaml",
			"files/authenticationConfig.yaml", "files/schedulerConfig.yaml")
	}
	checkSettingsInForce(t, bed, bed.Peers())
	// The key that one peer has gained by the adoption is no reason to refuse.
	operator.Run(t, "controld upgrade back --dry-run")

	setLine(t, omitting, "snapshotKeep", "11")
	omitting.Run(t, "systemctl reload controld")
	for _, h := range bed.Peers() {
		h.Await(t, "controld config", "snapshotKeep: 11")
	}
	const lacks = " lacks the site's value of snapshotKeep"
	operator.Await(t, "! controld upgrade back --dry-run 2>&1", operator.Name()+lacks, differing.Name()+lacks)
	t.Log(operator.ExpectFailure(t, "controld upgrade back", operator.Name()+lacks, differing.Name()+lacks, "controld config export --dir"))
	if got := controldVersions(t, bed); slices.Contains(got, oldVersion) {
		t.Fatalf("after the refusal: got the versions %v, want only %s", got, newVersion)
	}

	for _, h := range []testbed.Host{operator, differing} {
		setLine(t, h, "snapshotKeep", "11")
		h.Run(t, "systemctl reload controld")
	}
	operator.Await(t, "controld upgrade back --dry-run")
	operator.Run(t, "controld upgrade back")
	for _, h := range bed.Peers() {
		h.AwaitEqual(t, "dpkg-query -W -f '${Version}' controld", oldVersion)
		h.Run(t, "controld config", "snapshotKeep: 11")
	}
	checkSettingsInForce(t, bed, []testbed.Host{operator, differing})
}

// setLine writes a key in a peer's controld.yaml, in place of an earlier line.
func setLine(t *testing.T, h testbed.Host, key, value string) {
	t.Helper()
	h.Run(t, fmt.Sprintf("sed -i '/^%s:/d' %[2]s; echo %s >>%[2]s", key, "/etc/controld/controld.yaml", testbed.Quote(key+": "+value)))
}

// checkSettingsInForce checks the effects of the audit policy and the authentication on the given peers, and those of the
// scheduler's configuration and the backup destination on the leader.
func checkSettingsInForce(t *testing.T, bed *testbed.Testbed, peers []testbed.Host) {
	t.Helper()
	marker := fmt.Sprint("audited-", time.Now().UnixNano())
	for _, h := range peers {
		admin := h.Client(t)
		testbed.Await(t, h.Name()+" logs the body of a request", func() error {
			probe := &corev1.ConfigMap{GenerateName: "probe-", Data: map[string]string{"marker": marker}}
			if _, err := admin.CoreV1().ConfigMaps("default").Create(t.Context(), probe, metav1.CreateOptions{}); err != nil {
				return err
			}
			_, err := h.Try("grep -q " + marker + " /var/lib/controld/audit/audit.log")
			return err
		})
		anonymous, err := kubernetes.NewForConfig(rest.AnonymousClientConfig(h.RESTConfig(t)))
		testbed.Must(t, err)
		testbed.Await(t, h.Name()+" authenticates an anonymous request for the metrics", func() error {
			if err := anonymous.RESTClient().Get().AbsPath("/metrics").Do(t.Context()).Error(); !apierrors.IsForbidden(err) {
				return fmt.Errorf("got the error %q, want the status 403", fmt.Sprint(err))
			}
			return nil
		})
	}
	bed.AwaitNoWarnings(t)
	operator := bed.Host(1)
	operator.Run(t, `kubectl run second --image=tripod.local/absent:1 --overrides='{"spec": {"schedulerName": "second"}}'
		kubectl wait --for=condition=PodScheduled pod/second --timeout=2m
		kubectl delete pod second --now`)
	operator.Run(t, "controld backup create")
}
