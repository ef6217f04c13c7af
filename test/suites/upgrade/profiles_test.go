//go:build cluster

package upgrade

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	release020 = "07cc3d6"
	// lastReleaseWithoutProfiles is the only way to a cluster of 0.2.0 with the legacy profile.
	lastReleaseWithoutProfiles = "5edfa3c"

	// packCollector builds version 1 with the tripod-pack of 0.2.0, and version 2 with that of this tree.
	packCollector = `
dpkg-deb -x "$(RELEASE=` + release020 + ` test/tools/released packages)"/tripod-pack_*.deb "$1/1"
dpkg-deb -x .tripod/deb/tripod-pack_*.deb "$1/2"
for version in 1 2; do
  "$1/$version/usr/bin/tripod-pack" application --name collector --version $version --namespace collector --set version=v$version \
    --without-images -o "$1" test/suites/upgrade/testdata/chart
done
install -m 644 "$1"/collector_*.deb "$TRIPOD_FILES"`

	sleeper = `{%s terminationGracePeriodSeconds: 1, containers: [{%s name: c, image: "tripod.local/client:1", command: [sleep, "86400"]}]}`
)

// TestUpgrade_FromEachProfile upgrades a cluster of 0.2.0 that has privileged workloads, an external IP, a user's
// certificate and a chart with a random password. Every pod can be recreated afterwards, also after a restore of a
// snapshot of 0.2.0, and no other namespace admits privileged pods.
func TestUpgrade_FromEachProfile(t *testing.T) {
	requireHistory(t)
	for _, profile := range []string{"standard", "cis", "legacy"} {
		t.Run(profile, func(t *testing.T) {
			bed := start020(t, profile)
			operator := bed.Host(1)
			deployOn020(t, bed, profile)
			const readPassword = "kubectl -n collector get secret collector -o jsonpath={.data.password}"
			password := operator.Run(t, readPassword)
			operator.Run(t, "controld snapshot save /root/0.2.0.db")

			upgradeFrom020(t, bed, profile)
			checkNewDefaults(t, bed, strings.Replace(profile, "legacy", "standard", 1))
			if profile == "standard" {
				operator.Run(t, "controld snapshot restore --yes --roll-back-security --allow-unauthenticated /root/0.2.0.db 2>&1", "from before Pod Security was enforced")
				bed.AwaitHealthy(t)
				checkNewDefaults(t, bed, profile)
			}
			installCollector(t, operator, 2)
			if got := operator.Run(t, readPassword); got != password || got == "" {
				t.Error("the chart's password has changed")
			}
		})
	}
}

// start020 returns a cluster of 0.2.0. Only that of the default profile has several peers, and so runs mixed.
func start020(t *testing.T, profile string) *testbed.Testbed {
	spec := testbed.Spec{Name: "upgrade-" + profile, WaitLimit: 8 * time.Minute, Peers: 1, Version: release020, Release: "bookworm", Images: []string{"client"}}
	switch profile {
	case "standard":
		spec.Peers = 3
	case "cis":
		spec.Profile = profile
	case "legacy":
		spec.Version = lastReleaseWithoutProfiles
	}
	bed := testbed.New(t, spec)
	if profile == "legacy" {
		upgradeWithApt(t, bed, `"$(RELEASE=`+release020+` test/tools/released packages)"`)
		bed.Host(1).Await(t, "controld status || true", "defaults of an earlier release")
		bed.Host(1).Run(t, "controld recovery-key >/dev/null")
	}
	return bed
}

// upgradeWithApt installs the packages in a directory, which is a word of the shell.
func upgradeWithApt(t *testing.T, bed *testbed.Testbed, directory string) {
	bed.Local(t, "BUNDLE_RELEASES=bookworm packaging/build-repo "+directory+` "$TRIPOD_STATE/repo"`)
	for _, h := range bed.Peers() {
		h.Run(t, "/srv/repo/setup >/dev/null && apt-get install -y -qq -o Dpkg::Options::=--force-confold --only-upgrade controld noded kubectl >/dev/null")
		bed.AwaitHealthy(t)
	}
}

func deployOn020(t *testing.T, bed *testbed.Testbed, profile string) {
	operator := bed.Host(1)
	operator.Run(t, `for name in collector drivers nightly shop; do kubectl create namespace $name; done
kubectl -n shop create rolebinding ann --clusterrole edit --user ann
controld kubeconfig --user ann -o /root/ann.kubeconfig`)
	deployment := func(name, spec string) string {
		return fmt.Sprintf("{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {selector: {matchLabels: {app: %[1]s}}, template: {metadata: {labels: {app: %[1]s}}, spec: %s}}}", name, spec)
	}
	privileged := fmt.Sprintf(sleeper, "", "securityContext: {privileged: true},")
	if profile == "cis" {
		for _, name := range []string{"collector", "drivers", "nightly"} {
			operator.Run(t, podsecurity.ExemptCommand(name))
		}
		bed.Apply(t, "shop", deployment("rejected", privileged)) // The upgrade must not let it start.
	}
	bed.Apply(t, "drivers", deployment("driver", privileged))
	bed.Apply(t, "nightly", `{apiVersion: batch/v1, kind: CronJob, metadata: {name: scan}, spec: {schedule: "@daily", suspend: true,
 jobTemplate: {spec: {template: {spec: `+fmt.Sprintf(sleeper, "restartPolicy: Never, hostPID: true,", "")+"}}}}}")
	bed.Apply(t, "shop", deployment("web", fmt.Sprintf(sleeper, "", "")))
	bed.Apply(t, "shop", "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {externalIPs: [198.51.100.7], selector: {app: web}, ports: [{port: 80}]}}")
	bed.Local(t, packCollector, t.TempDir())
	installCollector(t, operator, 1)
	operator.Run(t, "kubectl -n drivers rollout status deployment/driver --timeout 3m; kubectl -n shop rollout status deployment/web --timeout 3m")
}

func installCollector(t *testing.T, operator testbed.Host, version int) {
	operator.Run(t, fmt.Sprintf("apt-get install -y -qq /srv/files/collector_%d_all.deb", version))
	operator.Await(t, fmt.Sprintf("kubectl -n collector wait --for condition=Ready --timeout 5s pod -l version=v%d", version))
}

// upgradeFrom020 uses `controld upgrade` for the default profile, and plain apt for the others.
func upgradeFrom020(t *testing.T, bed *testbed.Testbed, profile string) {
	if profile != "standard" {
		upgradeWithApt(t, bed, ".tripod/deb")
		return
	}
	bed.Local(t, `cp "$1" "$TRIPOD_FILES/upgrade.tar"`, bed.Bundle(t))
	bed.Host(1).Run(t, "controld supply add /srv/repo; controld supply add /srv/files/upgrade.tar")
	bed.AwaitNoWarnings(t)
	t.Log(bed.Host(1).Run(t, "controld upgrade 2>&1", "root on the nodes: collector, drivers, nightly\n", "shop/web (198.51.100.7)"))
}

func checkNewDefaults(t *testing.T, bed *testbed.Testbed, profile string) {
	const ann = "kubectl --kubeconfig /root/ann.kubeconfig -n shop "
	operator := bed.Host(1)
	operator.Await(t, `controld status >/root/status 2>&1 || true; cat /root/status
grep -q 'root on the nodes: collector, drivers, nightly$' /root/status && ! grep -q 'not yet applied\|is not enforced' /root/status`, "security: "+profile+" profile")
	bed.AwaitHealthy(t)
	operator.ExpectFailure(t, ann+"run root --privileged --image tripod.local/client:1", podsecurity.ExemptCommand("shop"))
	operator.Run(t, ann+"label --overwrite service web checked=yes -o yaml", "198.51.100.7")

	operator.Run(t, `kubectl -n nightly delete jobs --all; kubectl -n nightly create job scan --from cronjob/scan
for name in collector drivers shop; do kubectl -n $name delete pods --all --timeout 3m; done`)
	for _, name := range []string{"collector", "drivers", "nightly", "shop"} {
		operator.Await(t, "kubectl -n "+name+" wait --for condition=Ready --timeout 5s pods --all", "condition met")
	}
	operator.AwaitEqual(t, "kubectl -n shop get pods -o 'jsonpath={.items[*].metadata.labels.app}'", "web")
}
