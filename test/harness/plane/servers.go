package plane

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// The servers that benchmarks use as baselines. They are not in go.mod, so Main downloads them.
var (
	CoreDNS = Tool{name: "coredns", download: `micromamba create -q -y -p "$1/env" --override-channels -c conda-forge coredns
		install -D "$1/env/bin/coredns" "$0"`}
	DockerRegistry = Tool{name: "docker-registry", download: `packaging/fetch-debs /var/lib/dpkg/status "$1" docker-registry
		dpkg-deb -x "$1"/docker-registry_*.deb "$1/files"
		install -D "$1/files/usr/bin/docker-registry" "$0"`}
)

// downloadIfMissing runs the program's download script, unless an earlier run has left the program.
func (p program) downloadIfMissing() error {
	if _, err := os.Stat(p.path()); err == nil {
		return nil
	}
	dir, err := os.MkdirTemp("", p.name)
	if err != nil {
		return fmt.Errorf("download %s: %w", p.name, err)
	}
	defer os.RemoveAll(dir)
	script := exec.Command("sh", "-ec", p.download, p.path(), dir)
	script.Dir = fleet.Top()
	if out, err := script.CombinedOutput(); err != nil {
		return fmt.Errorf("download %s: %w\n%s", p.name, err, out)
	}
	return nil
}

// Path returns the tool's program. It skips the test if Main could not download it.
func (t Tool) Path(tb testing.TB) string {
	tb.Helper()
	prerequisite.File(tb, program(t).path())
	return program(t).path()
}

// StartServer runs a program on the first host until the test ends. CPU and Memory of the Plane do not count it.
func (p *Plane) StartServer(t testing.TB, path string, args ...string) *Process {
	t.Helper()
	return start(t, p.hosts[0], program{name: filepath.Base(path), file: path}, args...)
}

// Address returns the IP address of the first host.
func (p *Plane) Address() string { return p.hosts[0].addr }

// PKI returns the certificates and keys of the first host.
func (p *Plane) PKI() pki.Dir { return p.hosts[0].pki }

// Await is like the function Await, but fails the test at once if the process exits.
func (c *Process) Await(t testing.TB, what string, f func(context.Context) error) {
	t.Helper()
	c.await(t, what, f)
}
