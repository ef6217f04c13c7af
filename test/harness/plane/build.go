package plane

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/packaging/goenv"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// program is what is run, and the package that it is built from, or the file that it is.
type program struct {
	name, pkg, file string
	// download is a shell script that installs the program as $0, instead of a build. $1 is a temporary directory.
	download string
	// overlay is a file for the flag -overlay of go build, or empty.
	overlay string
}

var (
	controld  = program{name: "controld", pkg: "github.com/tripod-cluster/tripod/cmd/controld", file: os.Getenv("TRIPOD_BENCH_CONTROLD")}
	etcd      = program{name: "etcd", pkg: "go.etcd.io/etcd/server/v3"}
	apiserver = program{name: "kube-apiserver", pkg: "k8s.io/kubernetes/cmd/kube-apiserver"}
	manager   = program{name: "kube-controller-manager", pkg: "k8s.io/kubernetes/cmd/kube-controller-manager"}
	scheduler = program{name: "kube-scheduler", pkg: "k8s.io/kubernetes/cmd/kube-scheduler"}
	// other is a controld to compare with in upstream's place, such as an earlier build.
	other = program{name: "controld", file: os.Getenv("TRIPOD_BENCH_PEER")}
)

// builtEnv marks the process that runs the tests, for which everything has been built.
const builtEnv = "TRIPOD_PLANE_BUILT"

// Main is what a package's TestMain calls; it does not return. The peer's programs are built where they are wanted: that
// takes minutes the first time. tools are the other programs that the tests run.
func Main(m *testing.M, peer bool, tools ...Tool) {
	if os.Getenv(builtEnv) == "" {
		wanted := []program{controld}
		if peer && other.file == "" {
			wanted = append(wanted, etcd, apiserver, manager, scheduler)
		}
		for _, tool := range tools {
			wanted = append(wanted, program(tool))
		}
		for _, p := range wanted {
			if err := p.build(); err != nil {
				fmt.Fprintln(os.Stderr, err)
				if p.download == "" { // A failed download affects only the tests that call Tool.Path.
					os.Exit(1)
				}
			}
		}
		if err := os.Setenv(builtEnv, "1"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	nettest.Main(m)
}

func (p program) path() string {
	return cmp.Or(p.file, filepath.Join(fleet.Top(), ".tripod", "plane", p.name))
}

// build makes the program anew where it is not up to date. Only one process does at a time: two packages' tests may want
// the same.
func (p program) build() error {
	if p.file != "" {
		_, err := exec.LookPath(p.file)
		return err
	}
	if err := os.MkdirAll(filepath.Dir(p.path()), 0o755); err != nil {
		return fmt.Errorf("build %s: %w", p.name, err)
	}
	lock, err := os.Create(p.path() + ".lock")
	if err != nil {
		return fmt.Errorf("build %s: %w", p.name, err)
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("build %s: wait for a concurrent build: %w", p.name, err)
	}
	if p.download != "" {
		return p.downloadIfMissing()
	}
	c := exec.Command("go", "build", "-ldflags", "-s -w", "-overlay="+p.overlay, "-o", p.path(), p.pkg)
	c.Env = slices.Concat(os.Environ(), goenv.Variables(), []string{"GOGC=400", "GOMEMLIMIT=2GiB"})
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", p.name, err, out)
	}
	return nil
}
