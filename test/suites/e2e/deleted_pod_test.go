//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const crashingPod = `
apiVersion: v1
kind: Pod
metadata: {name: crash}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: tripod.local/client:1, command: [sh, -c, "exit 42"]}
`

func TestWhy_DeletedPodAfterALeaderChange(t *testing.T) {
	whole(t)
	ns := namespace(t)
	member, stranger := ns+"-member", ns+"-stranger"
	addMember := func() { kubectl(t, "-n", ns, "create", "rolebinding", member, "--clusterrole=view", "--user", member) }
	addMember()
	apply(t, ns, crashingPod)
	eventually(t, 2*time.Minute, "the container is in its backoff", func() error {
		out, err := tryKubectl("-n", ns, "get", "events", "--field-selector", "reason=BackOff", "-o", "name")
		if err == nil && strings.TrimSpace(out) == "" {
			err = fmt.Errorf("the namespace %s has no BackOff event", ns)
		}
		return err
	})
	node := strings.TrimSpace(kubectl(t, "-n", ns, "get", "pod", "crash", "-o", "jsonpath={.spec.nodeName}"))
	kubectl(t, "-n", ns, "--as", ns+"-admin", "--as-group", "system:masters", "delete", "pod", "crash")
	in(t, leader(t), "controld member step-down")
	whole(t)

	ask := func(t *testing.T, user, pod string) result {
		return run(t, nil, nil, "kubectl", "tripod", "--kubeconfig", kubeconfig(), "-n", ns, "--as", user, "why", "pod", pod)
	}
	checkAnswer := func(out string) error {
		for _, want := range []string{"exited with code 42", "deleted from " + node, " as " + ns + "-admin", "BackOff", "kubectl tripod logs pod/crash -n " + ns} {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
				return fmt.Errorf("got %q, want %q in it", out, want)
			}
		}
		return nil
	}
	awaitNothing := func(t *testing.T, pod string) {
		eventually(t, time.Minute, "the member is told that nothing is recorded", func() error {
			if got := ask(t, member, pod); got.code != 1 || got.out != "" || !strings.Contains(got.errs, "has nothing about") {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
	}
	t.Run("administrator", func(t *testing.T) {
		for host := 1; host <= hosts; host++ {
			eventually(t, time.Minute, "the answer on "+cluster.Host(host), func() error {
				out, err := tryIn(host, "controld why pod "+ns+"/crash")
				if err != nil {
					return err
				}
				return checkAnswer(out)
			})
		}
	})
	t.Run("member", func(t *testing.T) {
		eventually(t, time.Minute, "the member's answer", func() error {
			got := ask(t, member, "crash")
			if got.code != 0 {
				return fmt.Errorf("got %s", got)
			}
			return checkAnswer(got.out)
		})
		awaitNothing(t, "unknown")
	})
	t.Run("stranger", func(t *testing.T) {
		if got := ask(t, stranger, "crash"); got.code != 1 || got.out != "" || !strings.Contains(got.errs, "forbidden") {
			t.Errorf("got %s, want a refusal", got)
		}
	})
	t.Run("journal", func(t *testing.T) {
		host, _ := bed.HostNamed(node)
		host.Run(t, "journalctl -u noded -o cat | grep 'container exited' | grep "+ns+"/crash", "exitCode=42")
	})
	kubectl(t, "delete", "namespace", ns, "--timeout=2m")
	kubectl(t, "create", "namespace", ns)
	addMember()
	t.Run("new namespace with the old name", func(t *testing.T) { awaitNothing(t, "crash") })
}
