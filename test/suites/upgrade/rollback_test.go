//go:build cluster

package upgrade

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/test/harness/catalog"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// TestUpgrade_RunsMixedAndRollsBack takes a cluster of the last release through `controld upgrade` under write load. It
// pauses among the peers and among the nodes, finishes, and rolls back.
func TestUpgrade_RunsMixedAndRollsBack(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{
		WaitLimit: 5 * time.Minute, Peers: 3, Version: lastRelease(t), Images: []string{"web", "nginx", "client"}, Demo: true,
	})
	operator, app := bed.Host(1), catalog.On(bed)
	oldVersion, newVersion := controldVersions(t, bed)[0], bed.Local(t, "dpkg-deb --field .tripod/deb/controld_*.deb Version")
	operator.Run(t, "controld supply add /srv/repo")
	app.AddToSupply(t)
	app.Install(t, 1)
	bed.Local(t, `cp "$1" "$TRIPOD_FILES/upgrade.tar"`, bed.Bundle(t))
	operator.Run(t, "controld supply add /srv/files/upgrade.tar")
	bed.AwaitNoWarnings(t)

	scratchHost := bed.Host(3)
	startEmptyDirPod(t, scratchHost, "before-upgrade")
	inventory := app.Inventory(t)
	var peers []*rest.Config
	for _, h := range bed.Peers() {
		peers = append(peers, h.RESTConfig(t))
	}
	writer := startWriter(t, peers)
	check := func(when string) {
		checkCallsBetweenHosts(t, bed)
		app.Check(t, when, 1)
		app.CheckUnchanged(t, inventory)
		gap, writes := writer.takeLongestGap()
		t.Logf("%s: longest time without an acknowledged write %s, %d writes so far", when, gap.Round(time.Millisecond), writes)
	}

	for _, daemon := range []string{"controld", "noded"} {
		upgraded := upgradeSomeHosts(t, bed, daemon, newVersion)
		upgraded.ExpectFailure(t, "controld networks expand 10.244.0.0/15", "an upgrade is under way")
		check("with two versions of " + daemon)
	}
	for _, step := range []struct{ command, version string }{{"controld upgrade", newVersion}, {"controld upgrade back", oldVersion}} {
		t.Log(operator.Run(t, step.command+" 2>&1"))
		for _, h := range bed.Peers() {
			h.AwaitEqual(t, `dpkg-query -W -f '${Version}\n' controld noded tripod-kubectl | sort -u`, step.version)
			h.Await(t, standbyMatchesPackageScript)
		}
		bed.AwaitNoWarnings(t)
		check("after " + step.command)
		if step.version == newVersion {
			startEmptyDirPod(t, scratchHost, "before-rollback")
		}
	}
	for _, h := range bed.Peers() {
		lost, err := writer.stopAndFindLostWrites(t.Context(), h.Client(t))
		testbed.Must(t, err)
		if len(lost) > 0 {
			t.Errorf("%s lacks %d acknowledged writes: %v", h, len(lost), lost)
		}
	}

	// Only a new container shows whether noded still finds the emptyDirs that the other version made.
	scratchHost.Stop(t)
	scratchHost.Start(t)
	for _, pod := range []string{"before-upgrade", "before-rollback"} {
		operator.AwaitEqual(t, "kubectl exec "+pod+" -- cat /scratch/name", pod)
	}
}

// standbyMatchesPackageScript checks that the standby runs and the tables are protected exactly if the installed noded has a
// standby. A noded without one could not change a protected table.
const standbyMatchesPackageScript = `
has() { "$@" >/dev/null 2>&1 && echo yes || echo no; }
table=$(nft list table ip tripod_net)
want=$(has systemctl cat noded-standby)
test $(has systemctl is-active noded-standby) = $want
test $(echo "$table" | has grep 'flags owner') = $want`

// startEmptyDirPod starts a pod on the host, and writes the pod's name to /scratch/name in an emptyDir.
func startEmptyDirPod(t *testing.T, h testbed.Host, name string) {
	h.Run(t, fmt.Sprintf(`
		echo '{apiVersion: v1, kind: Pod, metadata: {name: %[1]s}, spec: {nodeName: %[2]s, terminationGracePeriodSeconds: 1,
		  volumes: [{name: scratch, emptyDir: {}}], containers: [{name: app, image: "tripod.local/client:1",
		  command: [sh, -c, "trap exit TERM; sleep 86400 & wait"], volumeMounts: [{name: scratch, mountPath: /scratch}]}]}}' | kubectl create -f -
		kubectl wait --for=condition=Ready pod/%[1]s --timeout=2m
		kubectl exec %[1]s -- sh -c 'echo %[1]s >/scratch/name'`, name, h.Name()))
}

// upgradeSomeHosts runs the upgrade until it has reached the daemon on one host, pauses it, and returns that host.
func upgradeSomeHosts(t *testing.T, bed *testbed.Testbed, daemon, version string) testbed.Host {
	upgraded := func() []testbed.Host {
		return slices.DeleteFunc(bed.Peers(), func(h testbed.Host) bool {
			installed, _ := h.Try("dpkg-query -W -f '${Version}' " + daemon) // dpkg may be replacing its database.
			return installed != version
		})
	}
	bed.Host(1).Run(t, "systemd-run --collect controld upgrade")
	testbed.Await(t, "the upgrade reaches "+daemon, func() error {
		if len(upgraded()) == 0 {
			return fmt.Errorf("no host has %s", version)
		}
		return nil
	})
	// The peer may be restarting, and the release exits with 2 after a pause.
	bed.Host(1).Await(t, "controld upgrade pause 2>&1 || true", "paused")
	hosts := upgraded()
	if len(hosts) == 0 || len(hosts) == len(bed.Peers()) {
		t.Fatalf("the hosts with %s %s are %v, want some but not all", daemon, version, hosts)
	}
	return hosts[0]
}

// checkCallsBetweenHosts starts a pod on every node, and runs commands on every peer that ask the leader or the other hosts.
func checkCallsBetweenHosts(t *testing.T, bed *testbed.Testbed) {
	for _, h := range bed.Peers() {
		h.Run(t, fmt.Sprintf(`
			kubectl run probe --image=tripod.local/web:1 --overrides='{"spec": {"nodeSelector": {"kubernetes.io/hostname": "%s"}}}'
			kubectl wait --for=condition=Ready pod/probe --timeout=2m
			kubectl logs probe
			controld why pod probe
			kubectl delete pod probe --now`, h.Name()))
	}
}
