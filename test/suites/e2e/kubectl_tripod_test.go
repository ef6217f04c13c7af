//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestKubectlTripod_FollowsRBAC(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	viewer, member, stranger := ns+"-viewer", ns+"-member", ns+"-stranger"
	kubectl(t, "create", "clusterrolebinding", viewer, "--clusterrole=tripod:cluster-viewer", "--user", viewer)
	t.Cleanup(func() { kubectl(t, "delete", "clusterrolebinding", viewer) })
	kubectl(t, "-n", ns, "create", "rolebinding", member, "--clusterrole=view", "--user", member)
	kubectl(t, "-n", ns, "run", "pending", "--image=tripod.local/web:1", `--overrides={"spec": {"nodeSelector": {"no": "node"}}}`)
	ask := func(user, command string) result {
		return run(t, nil, nil, append([]string{"kubectl", "tripod", "--kubeconfig", kubeconfig(), "-n", ns, "--as", user}, strings.Fields(command)...)...)
	}

	for _, c := range []struct{ user, command, want string }{
		{viewer, "status", "leader"},
		{viewer, "why pod pending", "node affinity/selector"},
		{viewer, "whatif node -o json", cluster.Host(1)},
		{viewer, "report -", "<html"},
		{member, "why pod pending", "node affinity/selector"},
	} {
		// The bindings and the pod take a moment to reach the caches.
		eventually(t, time.Minute, c.command+" as "+c.user, func() error {
			if got := ask(c.user, c.command); got.code == 1 || !strings.Contains(got.out, c.want) {
				return fmt.Errorf("got %s, want %q", got, c.want)
			}
			return nil
		})
	}

	for _, command := range []string{"status", "whatif node", "report -", "why node " + cluster.Host(1), "why service default/kubernetes"} {
		for _, user := range []string{member, stranger} {
			if got := ask(user, command); got.code != 1 || got.out != "" || !strings.Contains(got.errs, "tripod:cluster-viewer") {
				t.Errorf("%s as %s: got %s, want a refusal that names the role", command, user, got)
			}
		}
	}
	if existing, missing := ask(stranger, "why pod pending"), ask(stranger, "why pod missing"); existing.code != 1 || existing != missing {
		t.Errorf("got %s and %s, want the same refusal whether or not the pod exists", existing, missing)
	}
}
