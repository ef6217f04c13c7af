//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const crashingDeployment = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeName: %s
      terminationGracePeriodSeconds: 0
      containers:
      - name: app
        image: tripod.local/client:1
        command: [sh, -c, 'echo starting; echo opening the ledger; echo the ledger is damaged; exit 42']
`

// The test stops a noded and moves the leadership, so it has the cluster to itself.
func TestPodLogs_OutliveThePodAndTheLeader(t *testing.T) {
	const host, crash = 2, "ended with exit code 42 (Error)"
	whole(t)
	ns := namespace(t)
	otherNamespace := ns + "-other"
	member, stranger := ns+"-member", ns+"-stranger"
	kubectl(t, "create", "namespace", otherNamespace)
	t.Cleanup(func() { kubectl(t, "delete", "namespace", otherNamespace, "--wait=false") })
	kubectl(t, "-n", otherNamespace, "create", "rolebinding", "view", "--clusterrole=view", "--user", stranger)
	kubectl(t, "-n", ns, "create", "rolebinding", "view", "--clusterrole=view", "--user", member)
	logs := func(t *testing.T, user, namespace, args string) result {
		return run(t, nil, nil, append([]string{"kubectl", "tripod", "--kubeconfig", kubeconfig(), "-n", namespace, "--as", user, "logs"}, strings.Fields(args)...)...)
	}
	// await repeats a search of the member, because bindings and a new leader take a moment.
	await := func(t *testing.T, args, want string, ok func(result) bool) {
		t.Helper()
		eventually(t, time.Minute, "logs "+args, func() error {
			if got := logs(t, member, ns, args); !ok(got) {
				return fmt.Errorf("got %s\nwant %s", got, want)
			}
			return nil
		})
	}
	showsCrash := func(r result) bool {
		return r.code == 0 && strings.Contains(r.out, ": the ledger is damaged\n") && strings.Contains(r.out, crash) && !strings.Contains(r.out, "starting")
	}
	t.Cleanup(func() {
		if t.Failed() {
			out, err := tryIn(host, fmt.Sprintf("find /var/log/pods* -path '*%s*'; journalctl -u noded -n 40 --no-pager", ns))
			t.Logf("the files and the journal of host %d (%v):\n%s", host, err, out)
		}
	})

	apply(t, ns, fmt.Sprintf(crashingDeployment, cluster.Host(host)))
	await(t, "deployment/web --tail 2", "the crash of the living pod", showsCrash)
	kubectl(t, "-n", ns, "delete", "deployment", "web")
	eventually(t, time.Minute, "the pod's logs leave /var/log/pods", func() error {
		_, err := tryIn(host, fmt.Sprintf("test -z \"$(find /var/log/pods -maxdepth 1 -name '%s_*')\"", ns))
		return err
	})
	previous := leader(t)
	moveLeadership(t, previous%hosts+1)
	eventually(t, time.Minute, "another peer leads", func() error {
		if leader(t) == previous {
			return fmt.Errorf("host %d still leads", previous)
		}
		return nil
	})
	whole(t)

	t.Run("one command", func(t *testing.T) {
		await(t, "deployment/web --since 2d --tail 2", "the last lines and the exit code", showsCrash)
		await(t, "deployment/web --since 2d --grep damaged", "only the matching lines", func(r result) bool {
			return showsCrash(r) && !strings.Contains(r.out, "opening")
		})
	})
	t.Run("another team", func(t *testing.T) {
		if got := logs(t, stranger, ns, "deployment/web"); got.code != 1 || got.out != "" || !strings.Contains(got.errs, "pods/log") {
			t.Errorf("in the namespace of the pod: got %s, want a refusal", got)
		}
		if got := logs(t, stranger, otherNamespace, "deployment/web"); got.code != 0 || got.out != "" {
			t.Errorf("in its own namespace: got %s, want no lines", got)
		}
	})
	t.Run("audit", func(t *testing.T) {
		eventually(t, 45*time.Second, "the refusal is in the audit log", func() error {
			got := run(t, nil, nil, "kubectl", "tripod", "--kubeconfig", kubeconfig(), "audit", "--user", stranger)
			if want := "403 (logs-of: " + ns + "/deployment/web)"; !strings.Contains(got.out, want) {
				return fmt.Errorf("got %s, want %q", got, want)
			}
			return nil
		})
	})
	t.Run("silent node", func(t *testing.T) {
		t.Cleanup(func() { in(t, host, "systemctl start noded") })
		in(t, host, "systemctl stop noded")
		got := logs(t, member, ns, "deployment/web")
		in(t, host, "systemctl start noded")
		if got.code != 2 || !strings.Contains(got.errs, "node "+cluster.Host(host)) {
			t.Errorf("got %s, want exit code 2 and the node's name", got)
		}
		await(t, "deployment/web --tail 2", "the crash, after a restart of noded", showsCrash)
	})
	t.Run("new namespace", func(t *testing.T) {
		kubectl(t, "delete", "namespace", ns)
		kubectl(t, "create", "namespace", ns)
		kubectl(t, "-n", ns, "create", "rolebinding", "view", "--clusterrole=view", "--user", member)
		await(t, "", "no lines", func(r result) bool {
			if r.out != "" {
				t.Errorf("the new namespace sees old logs: %s", r)
			}
			return r.code == 0
		})
		in(t, host, fmt.Sprintf("grep -rq 'the ledger is damaged' /var/log/pods-ended/%s_*", ns))
	})
	whole(t)
}
