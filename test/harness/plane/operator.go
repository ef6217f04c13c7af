package plane

import (
	"context"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

var kubectl = program{name: "kubectl", pkg: "github.com/tripod-cluster/tripod/cmd/kubectl"}

var buildKubectl = sync.OnceValue(kubectl.build)

// Kubectl runs kubectl as an administrator, and fails the test if the command fails.
func (p *Plane) Kubectl(t testing.TB, args ...string) {
	t.Helper()
	must(t, buildKubectl())
	flags := []string{"--kubeconfig", p.Kubeconfig(), "--cache-dir", filepath.Join(p.hosts[0].dir, "kubectl-cache")}
	if out, err := exec.CommandContext(t.Context(), kubectl.path(), append(flags, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("kubectl %v: %v\n%s", args, err, out[max(0, len(out)-2000):])
	}
}

// KubectlCommand returns a command of kubectl with the administrator's kubeconfig. The arguments can name a plugin.
func (p *Plane) KubectlCommand(ctx context.Context, t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	must(t, buildKubectl())
	return exec.CommandContext(ctx, kubectl.path(), append(args, "--kubeconfig", p.Kubeconfig())...)
}

// Controld returns a command of controld for the first host. It runs in the peer's namespaces, so it finds the admin socket.
func (p *Plane) Controld(ctx context.Context, args ...string) *exec.Cmd {
	enter := []string{"--target", strconv.Itoa(p.API(0).cmd.Process.Pid), "--mount", "--net", "--uts",
		controld.path(), "--config", filepath.Join(p.hosts[0].dir, "controld.yaml")}
	return exec.CommandContext(ctx, "nsenter", append(enter, args...)...)
}

// Status returns what `controld status` shows on the first host.
func (p *Plane) Status(t testing.TB) peer.Status {
	t.Helper()
	status, err := p.AdminSocket().Status(t.Context())
	must(t, err)
	return status
}
