//go:build cluster

package security

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// cisFailures runs the audit on host 1 and checks its exit code. It returns the failed controls by number.
func cisFailures(t *testing.T) (map[string]securityapi.AuditControl, error) {
	out := bed.Host(1).Run(t, `code=0; controld audit cis -o json >/tmp/cis.json 2>/tmp/cis.err || code=$?; echo $code; cat /tmp/cis.json /tmp/cis.err`)
	code, body, _ := strings.Cut(out, "\n")
	var report securityapi.AuditReport
	if err := json.NewDecoder(strings.NewReader(body)).Decode(&report); err != nil {
		return nil, fmt.Errorf("got exit code %s and no report: %s", code, body)
	}
	failures, wantCode := map[string]securityapi.AuditControl{}, "0"
	for _, control := range report.Controls {
		if control.Status == securityapi.AuditFail {
			failures[control.ID] = control
			if control.Automated {
				wantCode = "2"
			}
		}
	}
	if code != wantCode {
		t.Fatalf("got exit code %s, want %s", code, wantCode)
	}
	for _, h := range report.Hosts {
		if h.Error != "" {
			return failures, fmt.Errorf("%s %s: %s", h.Role, h.Name, h.Error)
		}
	}
	return failures, nil
}

// awaitCISFailures waits until exactly the given controls fail.
func awaitCISFailures(t *testing.T, want ...string) (failures map[string]securityapi.AuditControl) {
	t.Helper()
	poll.UntilNoError(t, 2*time.Minute, "the audit reports the expected controls", func() (err error) {
		failures, err = cisFailures(t)
		if err == nil && (len(failures) != len(want) || slices.ContainsFunc(want, func(id string) bool { return failures[id].ID == "" })) {
			return fmt.Errorf("got the failures %+v, want %v", failures, want)
		}
		return err
	}, poll.Every(2*time.Second))
	return failures
}

func TestCISAudit_ReportsEachUndoneControl(t *testing.T) {
	bootHosts(t, 3)
	bed.Host(1).Run(t, "controld init --profile cis")
	bed.Host(1).Run(t, "controld audit cis", " 0 failed")
	bed.Host(2).JoinPeer(t, bed.Host(1))
	bed.Host(3).JoinPeer(t, bed.Host(1))
	addNode(t, bed.Host(1))
	addNode(t, bed.Host(2))
	awaitCISFailures(t)

	// All changes are made on a host other than the one that runs the audit.
	target := bed.Host(2)
	name := target.Run(t, "hostname")
	target.WriteFile(t, "/etc/controld/bodies.yaml", "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Request, verbs: [delete]}]\n")
	target.WriteFile(t, "/etc/controld/anonymous.yaml", "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\nanonymous: {enabled: true}\n")
	target.WriteFile(t, "/etc/controld/metrics.yaml", "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n"+
		"anonymous: {enabled: true, conditions: [{path: /livez}, {path: /readyz}, {path: /healthz}, {path: /metrics}]}\n")
	target.Run(t, "chmod 644 /etc/controld/metrics.yaml /etc/controld/bodies.yaml /etc/controld/anonymous.yaml")

	type change struct{ control, undo, restore string }
	file := func(control, command, bad, good, path string) change {
		return change{control, command + " " + bad + " " + path, command + " " + good + " " + path}
	}
	for _, c := range []change{
		file("1.1.11", "chmod", "755", "700", "/var/lib/controld"),
		file("1.1.11", "chmod", "755", "700", "/var/lib/controld/site"),
		file("1.1.14", "chown", "nobody", "root", "/etc/controld/admin.kubeconfig"),
		file("4.1.1", "chmod", "644", "600", "/usr/lib/systemd/system/noded.service"),
		file("4.1.6", "chown", "nobody", "root", "/var/lib/noded/pki/client.pem"),
		{"4.2.13", "echo 'podPidsLimit: 0' >>/etc/noded/noded.yaml; systemctl restart noded", "sed -i '$d' /etc/noded/noded.yaml; systemctl restart noded"},
	} {
		t.Logf("undoing control %s", c.control)
		target.Run(t, c.undo)
		if got := awaitCISFailures(t, c.control)[c.control].Findings[0].Hosts; !slices.Equal(got, []string{name}) {
			t.Errorf("control %s: got the hosts %v, want only %s", c.control, got, name)
		}
		target.Run(t, c.restore)
		awaitCISFailures(t)
	}

	// A site-wide key reaches all peers, which restart by themselves. Only its default resets it.
	set := func(key, value string) {
		target.Run(t, fmt.Sprintf("sed -i /^%s:/d /etc/controld/controld.yaml; echo '%[1]s: %s' >>/etc/controld/controld.yaml", key, value))
		target.Await(t, "systemctl reload controld")
	}
	for _, c := range []struct{ control, key, bad, good string }{
		{"1.2.1", "authenticationConfig", "/etc/controld/anonymous.yaml", `""`},
		{"1.2.1", "authenticationConfig", "/etc/controld/metrics.yaml", `""`},
		{"1.2.10", "enableAdmissionPlugins", "[AlwaysAdmit]", "[]"},
		{"1.2.13", "disableAdmissionPlugins", "[NamespaceLifecycle]", "[]"},
		{"3.2.2", "auditPolicy", "/etc/controld/bodies.yaml", `""`},
		{"5.2.1", "disableAdmissionPlugins", "[PodSecurity]", "[]"},
	} {
		t.Logf("undoing control %s", c.control)
		set(c.key, c.bad)
		poll.UntilNoError(t, 3*time.Minute, "the control fails on all peers", func() error {
			if got := awaitCISFailures(t, c.control)[c.control].Findings[0].Hosts; len(got) != 3 {
				return fmt.Errorf("got the hosts %v, want three", got)
			}
			return nil
		}, poll.Every(2*time.Second))
		set(c.key, c.good)
		awaitCISFailures(t)
	}

	for _, path := range []string{"/etc/controld/controld.yaml", "/usr/lib/systemd/system/controld.service"} {
		target.Run(t, "chmod o+w "+path)
		awaitCISFailures(t, "1.1.1", "1.1.3", "1.1.5", "1.1.7")
		target.Run(t, "chmod o-w "+path)
	}

	bed.Host(1).Run(t, "kubectl create clusterrolebinding everyone --clusterrole=system:kubelet-api-admin --group=system:authenticated")
	awaitCISFailures(t, "4.2.2")

	target.Run(t, "systemctl stop noded controld")
	bed.Host(1).Await(t, "! controld audit cis", "The peer "+name+" could not be inspected", "The node "+name+" could not be inspected", "FAIL    1.1.11", "FAIL    4.1.1")
}
