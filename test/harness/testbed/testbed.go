package testbed

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// Testbed is a running fleet.
type Testbed struct {
	// Fleet has Dir, Net and Prefix set. It offers addresses, Dial, and every fault with a context and an error.
	Fleet fleet.Fleet
	// State is a directory that lives as long as the fleet. It holds kubeconfig, etcd/, repo/ and images/.
	State string
	// Files is a directory that the hosts see at Spec.FilesAt. It is unset in an attached testbed.
	Files string
	// Logs is the directory that gets the logs of a failed run.
	Logs string
	// Reused is true if an earlier run has installed the fleet and kept it.
	Reused bool

	spec    Spec
	cleaner *cleaner
}

// New starts a testbed and closes it at the end of the test. It checks for root and the packages with package prerequisite.
func New(t testing.TB, spec Spec) *Testbed {
	t.Helper()
	spec.Name = cmp.Or(spec.Name, strings.ReplaceAll(t.Name(), "/", "-"))
	if err := configure(spec).checkPrerequisites(); err != nil {
		prerequisite.Missing(t, "%v", err)
	}
	withBMCs := spec.BMCs
	spec.BMCs = false
	b, err := Start(t.Context(), spec)
	Must(t, err)
	t.Cleanup(func() { Must(t, b.Close(t.Failed())) })
	if withBMCs {
		for _, h := range b.Nodes() {
			h.ApplyMachine(t, h.StartRedfish(t, h.Chassis(t)))
		}
	}
	return b
}

// Main is the body of a TestMain whose tests share a testbed. It passes the testbed to use, runs the tests and exits.
func Main(m *testing.M, spec Spec, use func(*Testbed)) {
	flag.Parse()
	if flag.Lookup("test.list").Value.String() != "" || flag.Lookup("test.run").Value.String() == "^$" {
		os.Exit(m.Run())
	}
	if err := configure(spec).checkPrerequisites(); err != nil {
		prerequisite.MissingForPackage("%v", err)
	}
	code := 0
	b, err := Start(context.Background(), spec)
	if err == nil {
		use(b)
		code = m.Run()
		err = b.Close(code != 0)
	}
	if err != nil {
		logf("%v", err)
		code = 1
	}
	os.Exit(code)
}

// Start returns a testbed whose nodes are ready. The caller must close it. ctx limits only the start.
func Start(ctx context.Context, spec Spec) (*Testbed, error) {
	if spec.BMCs {
		return nil, errors.New("simulated BMCs belong to a test: use testbed.New")
	}
	if err := spec.validate(); err != nil {
		return nil, err
	}
	b := configure(spec)
	specWaitLimit.Store(int64(spec.WaitLimit))
	if err := b.checkPrerequisites(); err != nil {
		return nil, err
	}
	lock, err := b.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer lock.Close() // The cleaner inherits the lock.
	if b.Reused {
		if kept, _ := os.ReadFile(b.summaryFile()); string(kept) != b.spec.summary() {
			return nil, fmt.Errorf("REUSE needs a kept fleet %q, but found %q: run once with KEEP=1 and without REUSE", b.spec.summary(), kept)
		}
	}
	if b.cleaner, err = b.startCleaner(lock); err != nil {
		return nil, err
	}
	if !spec.Attach && !b.Reused {
		if err := b.install(ctx); err != nil {
			return nil, errors.Join(err, b.Close(true))
		}
	}
	return b, nil
}

// Close saves the logs if the run has failed, and removes the fleet unless it is kept or attached.
func (b *Testbed) Close(failed bool) error { return b.cleaner.finish(failed) }

// configure chooses the names and paths of a testbed. It changes nothing on the machine.
func configure(spec Spec) *Testbed {
	b := &Testbed{spec: spec, Logs: BuildPath("logs", spec.Name+"-fleet")}
	if spec.Attach {
		b.spec.Peers = Hosts
		b.Fleet, b.State = fleetFromEnv(demoFleet), cmp.Or(os.Getenv("TRIPOD_STATE"), BuildPath())
		b.Fleet.Env = []string{"TRIPOD_STATE=" + b.State}
		return b
	}
	b.spec.Release = cmp.Or(spec.Release, os.Getenv("FLEET_RELEASE"))
	if spec.Version != "" {
		b.spec.Release = cmp.Or(b.spec.Release, "bookworm")
	}
	b.Fleet, b.Reused = fleetFromEnv(sharedFleet), isSet("REUSE")
	b.State = filepath.Join(b.Fleet.Dir, "state")
	b.Files = filepath.Join(b.State, "files")
	binds := b.Files + ":" + cmp.Or(spec.FilesAt, "/srv/files")
	if !spec.WithoutRepository {
		binds += fmt.Sprintf(" %[1]s/repo:/srv/repo %[1]s/images:/srv/images", b.State)
	}
	b.Fleet.Env = append([]string{
		"TRIPOD_STATE=" + b.State, "FLEET_BINDS=" + binds, "FLEET_RELEASE=" + b.spec.Release,
		"FLEET_FAMILIES=" + cmp.Or(spec.Families, "ipv4"), "FLEET_PROFILE=" + spec.Profile,
	}, spec.Env...)
	return b
}

var (
	demoFleet   = fleet.Fleet{Dir: "/var/lib/tripod-fleet", Net: "172.31.77", Prefix: "fh"}
	sharedFleet = fleet.Fleet{Dir: "/var/lib/tripod-fleet-testbed", Net: "172.31.78", Prefix: "tb"}
)

func fleetFromEnv(defaults fleet.Fleet) fleet.Fleet {
	return fleet.Fleet{
		Dir:    cmp.Or(os.Getenv("FLEET_DIR"), defaults.Dir),
		Net:    cmp.Or(os.Getenv("FLEET_NET"), defaults.Net),
		Prefix: cmp.Or(os.Getenv("FLEET_PREFIX"), defaults.Prefix),
	}
}

func (b *Testbed) checkPrerequisites() error {
	if !prerequisite.IsRoot() {
		return errors.New("the test fleet needs root")
	}
	path, target := BuildPath("repo", "Packages"), "repo images"
	if b.spec.Attach {
		path, target = b.Kubeconfig(), "up"
	} else if b.spec.WithoutRepository {
		return nil
	}
	if _, err := os.Stat(path); err != nil {
		return fmt.Errorf("%w: run `make %s`", err, target)
	}
	return nil
}

// BuildPath returns a path below .tripod, where make leaves what it builds.
func BuildPath(elements ...string) string {
	return filepath.Join(fleet.Top(), ".tripod", filepath.Join(elements...))
}

// Must fails the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func isSet(variable string) bool { return cmp.Or(os.Getenv(variable), "0") != "0" }

func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, "testbed: "+format+"\n", args...) }
