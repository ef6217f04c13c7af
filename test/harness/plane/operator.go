package plane

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

var kubectl = program{name: "kubectl", pkg: "github.com/tripod-cluster/tripod/cmd/kubectl"}

// Tool is a program besides the control plane. Main builds it at the version in go.mod, or downloads it.
type Tool program

// Name returns the name of the tool's program.
func (t Tool) Name() string { return t.name }

// The clients that Plane.Command runs.
var (
	Kubectl = Tool(kubectl)
	Helm    = Tool{name: "helm", pkg: "helm.sh/helm/v4/cmd/helm"}
	Etcdctl = Tool{name: "etcdctl", pkg: "go.etcd.io/etcd/etcdctl/v3"}
	Etcdutl = Tool{name: "etcdutl", pkg: "go.etcd.io/etcd/etcdutl/v3"}
)

// Command returns a command of a tool, with an administrator's credentials for the first host. It inherits only PATH, so
// the user's own settings and caches have no effect.
func (p *Plane) Command(ctx context.Context, tool Tool, args ...string) *exec.Cmd {
	h := p.hosts[0]
	command := exec.CommandContext(ctx, program(tool).path(), args...)
	command.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Join(h.dir, "home"), "KUBECONFIG=" + h.kubeconfig,
		"ETCDCTL_ENDPOINTS=https://" + h.addr + ":2379", "ETCDCTL_CACERT=" + h.pki.EtcdCACert(),
		"ETCDCTL_CERT=" + h.pki.EtcdClient().Cert, "ETCDCTL_KEY=" + h.pki.EtcdClient().Key,
	}
	return command
}

var buildKubectl = sync.OnceValue(kubectl.build)

// Kubectl runs kubectl as an administrator, and fails the test if the command fails.
func (p *Plane) Kubectl(t testing.TB, args ...string) {
	t.Helper()
	must(t, buildKubectl())
	if out, err := p.Command(t.Context(), Kubectl, args...).CombinedOutput(); err != nil {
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
