//go:build cluster

package fencing

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const controlPlaneOutage = 5 * time.Minute

func TestMaintenance_DisturbsNoPod(t *testing.T) {
	if testing.Short() {
		t.Skip("the short run has only one failover")
	}
	bed.Host(1).Run(t, "controld fencing disable")
	baseline := startBaseline(t)
	bed.Host(1).Run(t, "controld fencing enable --lease-time 6s")
	leases := bed.AwaitFencingState(t, fencingapi.FencingArmed)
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
		{"LengthenLeaseTime", func(t *testing.T) { bed.Host(1).Run(t, "controld fencing enable --lease-time 20s") }},
		{"ShortenLeaseTime", func(t *testing.T) { bed.Host(1).Run(t, "controld fencing enable --lease-time 6s") }},
	} {
		t.Run(step.name, func(t *testing.T) {
			step.run(t)
			outlastLease()
			if got := bed.AwaitFencingState(t, fencingapi.FencingArmed); !maps.Equal(got, leases) {
				t.Errorf("got the leases %v, want the same as before, %v", got, leases)
			}
			baseline.check(t)
		})
		if t.Failed() {
			return
		}
	}
	t.Run("Disable", func(t *testing.T) {
		bed.Host(1).Run(t, "controld fencing disable")
		bed.AwaitFencingState(t, fencingapi.FencingOff)
		for _, h := range bed.Hosts() {
			h.Await(t, `test "$(systemctl is-active noded-fencing)" = inactive`)
			if tables := h.Run(t, "nft list tables"); strings.Contains(tables, "tripod_fencing") {
				t.Errorf("%s still has the packet filter:\n%s", h.Name(), tables)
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
	testbed.Must(t, testbed.InParallel(bed.Hosts(), func(h testbed.Host) error {
		_, err := h.Try(script)
		return err
	}))
}

// restartEverywhere restarts a unit on one host after the other, and then on all hosts at once.
func restartEverywhere(unit string) func(*testing.T) {
	return func(t *testing.T) {
		for _, h := range bed.Hosts() {
			h.Run(t, "systemctl restart "+unit)
		}
		runOnAllHostsAtOnce(t, "systemctl restart "+unit)
	}
}

func upgradeCluster(t *testing.T) {
	bed.Local(t, `test/fleet/upgrade-bundle "$TRIPOD_FILES/upgrade.tar"`)
	_, err := bed.Fleet.Sh(t.Context(), 1, "controld supply add /srv/fencing/upgrade.tar; controld upgrade")
	testbed.Must(t, err)
	for _, h := range bed.Hosts() {
		if versions := h.Run(t, "dpkg-query --show controld noded"); strings.Count(versions, "+next") != 2 {
			t.Errorf("%s has these versions after the upgrade, want both to end in +next:\n%s", h.Name(), versions)
		}
		if program := h.Run(t, "readlink /proc/$(systemctl show -P MainPID noded-fencing)/exe"); strings.Contains(program, "(deleted)") {
			t.Errorf("the fencing agent of %s still runs the old program", h.Name())
		}
	}
}

// stopControlPlane also restarts the node daemons of the database's host while no peer runs.
func stopControlPlane(t *testing.T, writers *pgwriters.Writers) {
	runOnAllHostsAtOnce(t, "systemctl stop controld")
	defer runOnAllHostsAtOnce(t, "systemctl start controld")
	time.Sleep(controlPlaneOutage / 2)
	firstHost.Run(t, "systemctl restart --no-block noded noded-fencing")
	time.Sleep(controlPlaneOutage / 2)
	writers.WaitForProgress(t)
}

// baseline is the state of the workloads before any maintenance.
type baseline struct {
	volume   *sharedVolume
	writers  *pgwriters.Writers
	monitors []*podMonitor
	pods     []v1.Pod
	// startupFailures counts the writers' attempts before the database was up.
	startupFailures int
}

func startBaseline(t *testing.T) *baseline {
	b := &baseline{volume: deployWorkloads(t), writers: pgwriters.Start(t, bed, testbed.Timeout)}
	apply(t, namespace, "spread.yaml")
	client := bed.Host(1).Client(t)
	for _, h := range bed.Hosts() {
		waitForPod(t, client, "daemon", h)
		b.monitors = append(b.monitors, startPodMonitor(t, waitForPod(t, client, "spread", h)))
	}
	b.writers.WaitForProgress(t)
	b.startupFailures, _ = b.writers.Failed()
	b.pods = listPods(t, client, metav1.ListOptions{})
	return b
}

// check fails if any pod was stopped, restarted, replaced or cut off since the start.
func (b *baseline) check(t *testing.T) {
	bed.AwaitHealthy(t)
	client := bed.Host(1).Client(t)
	live := map[testbed.Host][]string{}
	for _, h := range bed.Hosts() {
		live[h] = liveContainers(t, h)
	}
	for _, old := range b.pods {
		h := hostOf(t, old)
		if pod := waitForPod(t, client, old.Labels["app"], h); containerID(pod) != containerID(old) || !slices.Contains(live[h], containerID(old)) {
			t.Errorf("the container of %s on %s was stopped; the pod now has the status %v", old.Name, h.Name(), &pod.Status)
		}
	}
	for _, monitor := range b.monitors {
		monitor.checkNoPacketLost(t)
	}
	b.writers.WaitForProgress(t)
	if failures, last := b.writers.Failed(); failures != b.startupFailures {
		t.Errorf("got %d failed writes, want none; the last error was: %v", failures-b.startupFailures, last)
	}
	b.writers.CheckNoRowLost(t, firstHost)
	if mounts := b.volume.Mounts(); len(mounts) != 1 {
		t.Errorf("the storage server saw the mounts %+v, want only the first", mounts)
	}
}
