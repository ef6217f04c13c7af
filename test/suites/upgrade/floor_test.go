//go:build cluster

package upgrade

import (
	"slices"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/release"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// lastReleaseBefore020 has the package version 0.1.0~2203.
const lastReleaseBefore020 = "29571a3"

// TestUpgrade_RefusedFromBefore020 tries to upgrade a cluster from before 0.2.0, with `controld upgrade` and with apt. Both
// fail with the next step. Every package keeps its version, the pods keep running, and no acknowledged write is lost.
func TestUpgrade_RefusedFromBefore020(t *testing.T) {
	requireHistory(t)
	bed := testbed.New(t, testbed.Spec{
		WaitLimit: 5 * time.Minute, Peers: 3, Version: lastReleaseBefore020, Release: "bookworm", Images: []string{"nginx", "client"}, Demo: true,
	})
	operator := bed.Host(1)
	newVersion := bed.Local(t, "dpkg-deb --field .tripod/deb/controld_*.deb Version")
	operator.Run(t, "controld supply add /srv/repo")
	bed.Local(t, `cp "$1" "$TRIPOD_FILES/upgrade.tar"`, bed.Bundle(t))
	operator.Run(t, "controld supply add /srv/files/upgrade.tar")
	bed.AwaitNoWarnings(t)

	const listPackages = `dpkg-query -W -f '${Package} ${Version} ${Status}\n' controld noded kubectl tripod-kubectl`
	packages := operator.Run(t, listPackages)
	containers := runningContainers(t, t.Context(), operator.Client(t))
	var peers []*rest.Config
	for _, h := range bed.Peers() {
		peers = append(peers, h.RESTConfig(t))
	}
	writer := startWriter(t, peers)
	checkUnchanged := func(when string) {
		bed.AwaitNoWarnings(t)
		for _, h := range bed.Peers() {
			if got := h.Run(t, listPackages); got != packages {
				t.Errorf("%s, %s has the packages\n%s\nwant\n%s", when, h, got, packages)
			}
		}
		if now := runningContainers(t, t.Context(), operator.Client(t)); !slices.Equal(now, containers) {
			t.Errorf("%s: got the containers %v, want %v", when, now, containers)
		}
	}

	// After a refusal, the old package's postinst restarts its daemon, so the first peer is briefly away.
	t.Log(operator.ExpectFailure(t, "controld upgrade", release.UpgradeFirst))
	operator.Await(t, "controld upgrade cancel")
	checkUnchanged("after controld upgrade")

	for _, daemon := range []string{"controld", "noded"} {
		install := "apt-get install -y -o Dpkg::Use-Pty=0 " + daemon + "=$v kubectl=$v tripod-kubectl=$v"
		bed.Host(2).ExpectFailure(t, "v="+newVersion+"; apt-get update -qq; "+install, release.UpgradeFirst)
		checkUnchanged("after apt refused " + daemon)
	}

	for _, h := range bed.Peers() {
		lost, err := writer.stopAndFindLostWrites(t.Context(), h.Client(t))
		testbed.Must(t, err)
		if len(lost) > 0 {
			t.Errorf("%s lacks %d acknowledged writes: %v", h, len(lost), lost)
		}
	}
	if _, writes := writer.takeLongestGap(); writes == 0 {
		t.Error("got no acknowledged write, want some")
	}
}
