//go:build cluster

package fencing

import (
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/fencing"
	"github.com/tripod-cluster/tripod/test/fleet"
)

const controlPlaneOutage = 5 * time.Minute

func TestMaintenance_DisturbsNoPod(t *testing.T) {
	if testing.Short() {
		t.Skip("the short run has only one failover")
	}
	useFleet(t)
	host(1).run(t, "controld fencing disable")
	baseline := startBaseline(t)
	host(1).run(t, "controld fencing enable --lease-time 6s")
	leases := waitForFencingState(t, peer.FencingArmed)
	baseline.check(t)

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"RestartNoded", restartEverywhere("noded")},
		{"RestartFencingAgents", restartEverywhere("noded-fencing")},
		{"RestartPeers", restartEverywhere("controld")},
		{"Upgrade", upgradeCluster},
		{"StopControlPlane", func(t *testing.T) { stopControlPlane(t, baseline.writers) }},
		{"LengthenLeaseTime", func(t *testing.T) { host(1).run(t, "controld fencing enable --lease-time 20s") }},
		{"ShortenLeaseTime", func(t *testing.T) { host(1).run(t, "controld fencing enable --lease-time 6s") }},
	} {
		t.Run(step.name, func(t *testing.T) {
			step.run(t)
			outlastLease()
			if got := waitForFencingState(t, peer.FencingArmed); !maps.Equal(got, leases) {
				t.Errorf("got the leases %v, want the same as before, %v", got, leases)
			}
			baseline.check(t)
		})
		if t.Failed() {
			return
		}
	}
	t.Run("Disable", func(t *testing.T) {
		host(1).run(t, "controld fencing disable")
		waitForFencingState(t, peer.FencingOff)
		for _, h := range allHosts {
			waitFor(t, "the fencing agent of "+h.name()+" to exit", func() error {
				_, err := h.try(`test "$(systemctl is-active noded-fencing)" = inactive`)
				return err
			})
			if tables := h.run(t, "nft list tables"); strings.Contains(tables, "tripod_fencing") {
				t.Errorf("%s still has the packet filter:\n%s", h.name(), tables)
			}
		}
		outlastLease()
		baseline.check(t)
	})
}

// outlastLease waits until a lease that is no longer renewed would have expired and been revoked.
func outlastLease() { time.Sleep(fencing.Duration + fencing.Margin) }

func runOnAllHostsAtOnce(t *testing.T, script string) {
	t.Helper()
	errs := make([]error, len(allHosts))
	var running sync.WaitGroup
	for i, h := range allHosts {
		running.Go(func() { _, errs[i] = h.try(script) })
	}
	running.Wait()
	must(t, errors.Join(errs...))
}

// restartEverywhere restarts a unit on one host after the other, and then on all hosts at once.
func restartEverywhere(unit string) func(*testing.T) {
	return func(t *testing.T) {
		for _, h := range allHosts {
			h.run(t, "systemctl restart "+unit)
		}
		runOnAllHostsAtOnce(t, "systemctl restart "+unit)
	}
}

func upgradeCluster(t *testing.T) {
	build := exec.CommandContext(t.Context(), filepath.Join(fleet.Top(), "test/fleet/upgrade-bundle"), filepath.Join(site.State, "files/upgrade.tar"))
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the bundle: %v\n%s", err, out)
	}
	_, err := site.Sh(t.Context(), 1, "controld supply add /srv/fencing/upgrade.tar; controld upgrade")
	must(t, err)
	for _, h := range allHosts {
		if versions := h.run(t, "dpkg-query --show controld noded"); strings.Count(versions, "+next") != 2 {
			t.Errorf("%s has these versions after the upgrade, want both to end in +next:\n%s", h.name(), versions)
		}
		if program := h.run(t, "readlink /proc/$(systemctl show -P MainPID noded-fencing)/exe"); strings.Contains(program, "(deleted)") {
			t.Errorf("the fencing agent of %s still runs the old program", h.name())
		}
	}
}

// stopControlPlane also restarts the node daemons of the database's host while no peer runs.
func stopControlPlane(t *testing.T, writers *writers) {
	runOnAllHostsAtOnce(t, "systemctl stop controld")
	defer runOnAllHostsAtOnce(t, "systemctl start controld")
	time.Sleep(controlPlaneOutage / 2)
	firstHost.run(t, "systemctl restart --no-block noded noded-fencing")
	time.Sleep(controlPlaneOutage / 2)
	writers.waitForProgress(t)
}

// baseline is the state of the workloads before any maintenance.
type baseline struct {
	volume   *sharedVolume
	writers  *writers
	monitors []*podMonitor
	pods     []v1.Pod
	// startupFailures counts the writers' attempts before the database was up.
	startupFailures int
}

func startBaseline(t *testing.T) *baseline {
	b := &baseline{volume: deployWorkloads(t), writers: startWriters(t, timeout)}
	apply(t, namespace, "spread.yaml")
	client := host(1).client(t)
	for _, h := range allHosts {
		waitForPod(t, client, "daemon", h)
		b.monitors = append(b.monitors, startPodMonitor(t, waitForPod(t, client, "spread", h)))
	}
	b.writers.waitForProgress(t)
	b.startupFailures, _ = b.writers.failed()
	b.pods = listPods(t, client, metav1.ListOptions{})
	return b
}

// check fails if any pod was stopped, restarted, replaced or cut off since the start.
func (b *baseline) check(t *testing.T) {
	waitFor(t, "a healthy cluster", site.Whole)
	client := host(1).client(t)
	live := map[host][]string{}
	for _, h := range allHosts {
		live[h] = h.liveContainers(t)
	}
	for _, old := range b.pods {
		h := hostNamed(t, old.Spec.NodeName)
		if pod := waitForPod(t, client, old.Labels["app"], h); containerID(pod) != containerID(old) || !slices.Contains(live[h], containerID(old)) {
			t.Errorf("the container of %s on %s was stopped; the pod now has the status %v", old.Name, h.name(), &pod.Status)
		}
	}
	for _, monitor := range b.monitors {
		monitor.checkNoPacketLost(t)
	}
	b.writers.waitForProgress(t)
	if failures, last := b.writers.failed(); failures != b.startupFailures {
		t.Errorf("got %d failed writes, want none; the last error was: %v", failures-b.startupFailures, last)
	}
	b.writers.checkNoRowLost(t, firstHost)
	if mounts := b.volume.Mounts(); len(mounts) != 1 {
		t.Errorf("the storage server saw the mounts %+v, want only the first", mounts)
	}
}
