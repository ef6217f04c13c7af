//go:build cluster

package lifecycle

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/catalog"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const applicationVersion = 1

// site is the cluster under test with its application.
type site struct {
	*testbed.Testbed
	app catalog.Application
	// release is the commit that was installed first. It is empty if that was this tree.
	release string
}

func TestCluster_KeepsItsDataForLife(t *testing.T) {
	began, release := time.Now(), lastRelease(t)
	bed := testbed.New(t, testbed.Spec{Name: "lifecycle", Peers: 3, Version: release, Images: []string{"web", "nginx", "client", "csidriver"}, Demo: true})
	t.Logf("the cluster was ready after %v", time.Since(began).Round(time.Second))
	s := site{bed, catalog.On(bed), release}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"application", s.installApplication},
		{"upgrade", s.upgrade},
		{"e2e", s.runEndToEndTests},
		{"fencing", s.loseHost},
		{"recovery", s.loseQuorum},
		{"restore", s.restoreSnapshot},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			step.run(t)
			s.AwaitHealthy(t)
			s.app.Check(t, "after the step "+step.name, applicationVersion)
		})
		if !passed {
			t.Fatalf("the steps after %s did not run", step.name)
		}
	}
}

// lastRelease returns the last released commit, or an empty string if the checkout lacks it.
func lastRelease(t *testing.T) string {
	released := filepath.Join(fleet.Top(), "test/tools/released")
	out, err := exec.Command(released, "last").Output()
	testbed.Must(t, err)
	if reason, err := exec.Command(released, "history").CombinedOutput(); err != nil {
		t.Logf("starting from this tree's packages, so no upgrade of a release is tested: %s", reason)
		return ""
	}
	return strings.TrimSpace(string(out))
}

func (s site) installApplication(t *testing.T) {
	s.Host(1).Run(t, "controld supply add /srv/repo")
	s.app.AddToSupply(t)
	s.app.Install(t, applicationVersion)
}

// upgrade follows docs/operate/upgrade.md. No container may restart.
func (s site) upgrade(t *testing.T) {
	version := s.Local(t, "dpkg-deb --field .tripod/deb/controld_*.deb Version")
	if s.release == "" {
		version += "+next"
		s.Local(t, `test/fleet/upgrade-bundle "$TRIPOD_FILES/upgrade.tar"`)
	} else {
		s.Local(t, `cp "$1" "$TRIPOD_FILES/upgrade.tar"`, s.Bundle(t))
	}
	operator := s.Host(1)
	operator.Run(t, "controld supply add /srv/files/upgrade.tar")
	s.AwaitNoWarnings(t)
	inventory := s.app.Inventory(t)
	operator.Run(t, "controld upgrade --check", "would change", "the preflight check passed")
	t.Log(operator.Run(t, "controld upgrade 2>&1", "the hosts have "+version))
	for _, h := range s.Peers() {
		h.AwaitEqual(t, `dpkg-query -W -f '${Version}\n' controld noded tripod-kubectl | sort -u`, version)
		h.Run(t, `for daemon in controld noded; do test /proc/$(systemctl show --value -p MainPID $daemon)/exe -ef /usr/bin/$daemon; done`)
		h.AwaitEqual(t, "systemctl show -P StatusText noded-standby", "noded is running")
		h.Await(t, "nft list table ip tripod_net", "flags owner")
	}
	s.AwaitNoWarnings(t)
	s.app.CheckUnchanged(t, inventory)
	for _, h := range s.Peers() { // A noded that cannot use its session would silently keep ordinary watches.
		h.AwaitEqual(t, podWatchesScript, "0")
	}
}

// podWatchesScript counts the local peer's ordinary watches of pods in all namespaces.
const podWatchesScript = `kubectl --server https://127.0.0.1:6443 get --raw /metrics |
awk '/^apiserver_longrunning_requests.*resource="pods",scope="cluster"/ { n += $2 }
/^tripod_apiserver_session_watches.*resource="pods",scope="cluster"/ { n -= $2 }
END { print NR ? n + 0 : "no metrics" }'`

// endToEndScript replaces its shell with the test binary, so that the tests cannot outlive this process.
const endToEndScript = `
cd test/suites/e2e
pattern=$(./short-pattern)
go test -c -vet=off -tags cluster,system -ldflags '-s -w' -o "$TRIPOD_STATE/e2e.test"
exec "$TRIPOD_STATE/e2e.test" -test.v -test.timeout 30m -test.run "$pattern"`

func (s site) runEndToEndTests(t *testing.T) {
	for _, h := range s.Peers() {
		h.Run(t, "apt-get update -qq") // The tests install packages, which now come from the supply.
	}
	testbed.Must(t, s.Stream(t.Context(), endToEndScript))
}
