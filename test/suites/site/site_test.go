//go:build cluster

package site

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

var pulls = flag.Bool("pulls", false, "measure ten pulls at once, in place of the upgrades")

// lifecycleInputs returns the names for buildBundles.
func lifecycleInputs() []string {
	switch commit := os.Getenv("EARLIER"); {
	case *pulls:
		return []string{"earlier", "registry"}
	case testing.Short():
		return []string{"earlier", "broken-controld"}
	case commit == "none":
		return []string{"earlier", "broken-controld", "broken-noded"}
	default:
		return []string{"earlier=" + commit, "broken-controld", "broken-noded"}
	}
}

func TestSite_Lifecycle(t *testing.T) {
	s := newSite(t, "site", "")
	s.buildBundles(lifecycleInputs()...)
	s.step("install from a bundle", installFromBundle)
	s.step("a fourth host joins with one command", func(s site) {
		s.bootHosts(4)
		s.Host(4).ExpectFailure(s, strings.Replace(strings.TrimSuffix(s.Host(2).Run(s, "controld token -o apt"), "| sh"), "join:", "join:x", 1), "401")
		s.joinBareHosts(2, 4)
		s.Host(4).Run(s, `! grep -ri trusted /etc/apt/sources.list.d && [ -z "$(apt-get update -qq 2>&1)" ]`)
	})
	if *pulls {
		s.step("ten pulls", measureParallelPulls)
		s.step("sizes", measureIdlePeers)
		return
	}
	earlier := s.daemonVersions()[0]
	s.step("an upgrade under load", upgradeUnderLoad)
	now := s.daemonVersions()[0]
	s.step("application packages are for peers only", checkApplicationsArePrivate)
	s.step("the backup page's snapshot commands", func(s site) { takeSnapshotFromPage(s) })
	s.step("a changed byte is refused", checkCorruptionRejected)
	s.step("an image is pushed", checkImagePush)
	s.step("a version that does not start", func(s site) { upgradeToBrokenVersion(s, now) })
	if !testing.Short() {
		s.step("killed in each stage", func(s site) { upgradeWithKills(s, earlier, now) })
		s.step("updates of the system", checkOSUpgradeWithReboots)
		s.step("a new peer, and one that is lost", checkPeerChanges)
	}
	s.step("an application's versions are apt's", checkApplicationUpgrades)
}

func installFromBundle(s site) {
	s.bootHosts(3)
	began := time.Now()
	s.Host(1).Run(s, fmt.Sprintf(`cd /srv; mkdir 'the stick'; tar -xf %s -C 'the stick' --strip-components=1; 'the stick/setup'
		%s controld kubectl
		echo 'loadBalancerAddresses: [%s-%[3]s]' >/etc/controld/controld.yaml
		controld init --vip %s
		controld supply add %[1]s
		rm -r 'the stick' %[1]s`, s.copyToHost(1, "earlier.tar"), aptInstallCommand, s.loadBalancerIP(), s.Fleet.VIP()))
	s.runOnEach([]int{2, 3}, fmt.Sprintf("%s\n%s controld kubectl\necho 'loadBalancerAddresses: [%s-%[3]s]' >/etc/controld/controld.yaml", s.Host(1).Run(s, "controld token -o apt"), aptInstallCommand, s.loadBalancerIP()))
	for _, host := range []int{2, 3} {
		s.Host(host).Run(s, "controld join "+s.Host(1).Run(s, "controld token --role peer -o token"))
	}
	testbed.Must(s, os.WriteFile(s.Kubeconfig(), []byte(s.Host(1).Run(s, "cat /etc/controld/admin.kubeconfig")), 0o600))
	s.runOnEach([]int{1, 2, 3}, fmt.Sprintf("apt-get update -qq; %s noded\n%s\nnoded join %s", aptInstallCommand, nodeSettings, s.Host(1).Run(s, "controld token --role node -o token")))

	shop := s.copyToHost(1, "shop.tar")
	s.Host(1).ExpectFailure(s, "controld supply add "+shop, "/etc/controld/keyrings", "not signed by a trusted key")
	s.Host(1).Run(s, fmt.Sprintf("install -D -t /etc/controld/keyrings %s; controld supply add %s", s.copyToHost(1, "site-key.gpg"), shop))
	s.Host(3).Run(s, fmt.Sprintf("apt-get update -qq; %s shop=1", aptInstallCommand))
	s.awaitShopVersion("first")
	took := time.Since(began)
	if s.Logf("figure: from three bare hosts to a served application: %s", took.Round(time.Second)); took > 10*time.Minute {
		s.Error("the installation took more than ten minutes")
	}
	s.awaitHealthy()
}

func checkApplicationsArePrivate(s site) {
	sum := s.Host(3).Run(s, "apt-get update -qq; apt-cache show shop=1 | sed -n 's/^SHA256: //p'")
	s.Host(3).Run(s, `[ -z "$(find /var/cache/apt/archives -name 'shop_*.deb' -perm /o=r)" ]`)
	s.Host(4).Run(s, fmt.Sprintf("apt-get update -qq; apt-cache show noded >/dev/null; [ ! -e %s ]", upkeep.PeerAuthFile))
	s.Host(4).ExpectFailure(s, "apt-get download shop", "Unable to locate package shop")
	s.Host(4).ExpectFailure(s, fmt.Sprintf("/usr/lib/apt/apt-helper download-file https://%s:6443%spool/%s/shop.deb /tmp/shop.deb", s.Host(1).Addr(), upkeepapi.AptPath, sum), "404")
}

func checkCorruptionRejected(s site) {
	before := s.Host(1).Run(s, "controld supply -o json | grep name")
	const flip = "printf '\\377\\0' | dd bs=1 seek=300000 conv=notrunc status=none of="
	s.Host(1).Run(s, fmt.Sprintf("mkdir /srv/b; tar -xf %s -C /srv/b --strip-components=1; rm %[1]s; cd /srv/b; %s$(echo noded_*.deb); %[2]simages/web.tar", s.copyToHost(1, "now.tar"), flip))
	s.Host(1).ExpectFailure(s, "controld supply add /srv/b", "noded_", "images/web.tar", "does not match the signed checksum")
	s.Host(1).ExpectFailure(s, "controld supply add --unsigned /srv/b/images/web.tar", "tripod.local/web:1", "damaged")
	if after := s.Host(1).Run(s, "rm -r /srv/b; controld supply -o json | grep name"); after != before {
		s.Errorf("the supply has now\n%s", after)
	}
	// Corrupt a package on two peers' disks. They must not serve it, and apt falls back to the next peer.
	s.runOnEach([]int{1, 2}, fmt.Sprintf(`cd /var/lib/controld/supply/sha256; %s$(apt-cache show shop=2 | sed -n 's/^SHA256: //p')`, "apt-get update -qq; "+flip))
	s.Host(3).Run(s, "cd /tmp; apt-get download -qq shop=2")
	s.awaitHealthy()
}

func checkApplicationUpgrades(s site) {
	s.Host(2).ExpectFailure(s, "apt-get update -qq; "+aptInstallCommand+"shop=1.5", "pre-upgrade hook Job shop/check failed")
	s.Host(1).Run(s, "controld applications | grep 'shop *failing'")
	s.awaitShopVersion("first")
	s.Host(2).Run(s, aptInstallCommand+"shop")
	s.awaitShopVersion("second")
	s.Host(1).ExpectFailure(s, "kubectl -n shop get job check", "NotFound") // The hook has replaced the failed Job, succeeded, and been deleted.
	s.Host(1).ExpectFailure(s, "kubectl -n shop get configmap sale", "NotFound")
	s.Host(1).ExpectFailure(s, "controld supply remove shop.example/shop:1", "is needed by")
	s.Host(2).Run(s, aptInstallCommand+"--allow-downgrades shop=1; kubectl -n shop get configmap sale")
	s.awaitShopVersion("first")
	if out := s.Host(2).Run(s, "apt-get remove -y -qq shop 2>&1"); !strings.Contains(out, "keeps running") {
		s.Errorf("while another peer has it: %s", out)
	}
	s.Host(3).Run(s, "apt-get remove -y -qq shop; kubectl -n shop get pvc orders; kubectl -n shop wait --for=delete pod -l app=shop --timeout=2m")
	s.Host(1).ExpectFailure(s, "kubectl -n shop get deployment shop", "NotFound")

	// Add a manifest file manually. It contains a custom resource and its CRD.
	const file = "/var/lib/controld/applications/notes.yaml"
	s.Host(1).WriteFile(s, file, `{apiVersion: notes.example/v1, kind: Note, metadata: {name: a}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: notes.notes.example}
spec: {group: notes.example, scope: Namespaced, names: {plural: notes, kind: Note}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}
`)
	s.Host(1).Await(s, "controld applications | grep 'notes *applied'; kubectl get note a")
	s.Host(1).ExpectFailure(s, "mkdir /srv/notes; cp "+file+" /srv/notes/manifests.yaml; controld applications install notes /srv/notes", "was not installed by a package")
	// A duplicate of the file is reported, and its changes are reverted when it is removed by name.
	s.Host(1).Run(s, fmt.Sprintf("sed 's/{name: a}/{name: a, labels: {of: copy}}/' %s >%[1]s.yml", file))
	s.Host(1).Await(s, "controld applications | grep 'is in each of notes, notes.yaml'; kubectl get notes -l of=copy | grep ^a")
	s.Host(1).Run(s, fmt.Sprintf("rm %s.yml", file))
	s.Host(2).Await(s, "controld applications | grep 'notes.yaml: it keeps running.*also in notes'")
	s.Host(2).Run(s, "kubectl get notes -l of=copy | grep ^a; controld applications remove notes.yaml")
	s.Host(1).Await(s, `kubectl get notes -l '!of' | grep ^a`)
	s.Host(1).Run(s, "echo '{' >>"+file)
	s.Host(1).Await(s, "controld status 2>&1 | grep 'application notes is broken'; kubectl get note a")
	s.Host(1).Run(s, "rm "+file)
	s.Host(1).Await(s, "controld applications | grep 'notes: it keeps running'; kubectl get note a")
	s.Host(1).Run(s, "controld applications remove notes")
	s.Host(1).Await(s, `[ -z "$(kubectl get notes -o name)" ]; controld status; controld supply remove shop.example/shop:1 shop`)
	if left := s.Host(1).Run(s, "exec 2>&1; controld supply; controld applications"); slices.ContainsFunc([]string{"shop", "notes"}, func(w string) bool { return strings.Contains(left, w) }) {
		s.Errorf("left:\n%s", left)
	}
}

// checkPeerChanges checks that a new peer replicates the supply automatically, and that hosts can still download when
// another peer is down.
func checkPeerChanges(s site) {
	s.Host(4).Run(s, fmt.Sprintf("%s controld; controld join %s", aptInstallCommand, s.Host(1).Run(s, "controld token --role peer -o token")))
	testbed.Await(s, "the new peer has the supply, and hosts know it", func() error {
		_, err := s.Host(1).Try(fmt.Sprintf(`controld supply | grep '^%s .* 0$'; grep %s /etc/apt/tripod-supply/mirrors; grep %[2]s /etc/containerd/certs.d/_default/hosts.toml`, s.Host(4).Name(), s.Host(4).Addr()))
		return err
	})
	s.Host(1).Run(s, "systemctl stop controld; apt-get update -qq; cd /tmp; apt-get download -qq kubectl")
	s.Host(2).Run(s, fmt.Sprintf(`kubectl run far --image=tripod.local/web:1 --image-pull-policy=Always --overrides='{"spec": {"nodeName": "%s"}}'
		kubectl wait --for=condition=Ready pod/far --timeout=2m; kubectl delete pod far`, s.Host(1).Name()))
	s.Host(1).Run(s, "systemctl start controld")
	s.Host(2).Run(s, "controld member remove "+s.Host(4).Name())
	s.Host(4).Run(s, "controld reset --yes; apt-get purge -y -qq controld; apt-get update -qq; apt-cache show libsite")
	s.awaitHealthy()
}
