//go:build cluster

package site

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/upkeep"
)

var pulls = flag.Bool("pulls", false, "measure ten pulls at once, in place of the upgrades")

func TestSite_Lifecycle(t *testing.T) {
	s := newSite(t)
	s.step("install from a bundle", installFromBundle)
	s.step("a fourth host joins with one command", func(s site) {
		s.bootHosts(4)
		s.wantFailure(4, strings.Replace(strings.TrimSuffix(s.runOn(2, "controld token -o apt"), "| sh"), "join:", "join:x", 1), "401")
		s.joinBareHosts(2, 4)
		s.runOn(4, `! grep -ri trusted /etc/apt/sources.list.d && [ -z "$(apt-get update -qq 2>&1)" ]`)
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
	s.runOn(1, `cd /srv; mkdir 'the stick'; tar -xf %s -C 'the stick' --strip-components=1; 'the stick/setup'
		%s controld kubectl
		echo 'loadBalancerAddresses: [%s-%[3]s]' >/etc/controld/controld.yaml
		controld init --vip %s
		controld supply add %[1]s
		rm -r 'the stick' %[1]s`, s.copyToHost(1, "earlier.tar"), aptInstallCommand, s.loadBalancerIP(), s.Addr(0))
	s.runOnEach([]int{2, 3}, "%s\n%s controld kubectl\necho 'loadBalancerAddresses: [%s-%[3]s]' >/etc/controld/controld.yaml", s.runOn(1, "controld token -o apt"), aptInstallCommand, s.loadBalancerIP())
	for _, host := range []int{2, 3} {
		s.runOn(host, "controld join %s", s.runOn(1, "controld token --role peer -o token"))
	}
	s.must(os.WriteFile(s.Kubeconfig(), []byte(s.runOn(1, "cat /etc/controld/admin.kubeconfig")), 0o600))
	s.runOnEach([]int{1, 2, 3}, "apt-get update -qq; %s noded\n%s\nnoded join %s", aptInstallCommand, nodeSettings, s.runOn(1, "controld token --role node -o token"))

	shop := s.copyToHost(1, "shop.tar")
	// The earlier version is installed here, and older versions print the second text.
	untrusted := regexp.MustCompile("not signed by a trusted key|no key that is trusted here")
	if out := s.wantFailure(1, "controld supply add "+shop, "/etc/controld/keyrings"); !untrusted.MatchString(out) {
		s.Fatalf("adding a bundle with an untrusted key: got\n%s\nwant a match of %q", out, untrusted)
	}
	s.runOn(1, "install -D -t /etc/controld/keyrings %s; controld supply add %s", s.copyToHost(1, "site-key.gpg"), shop)
	s.runOn(3, "apt-get update -qq; %s shop=1", aptInstallCommand)
	s.awaitShopVersion("first")
	took := time.Since(began)
	if s.Logf("figure: from three bare hosts to a served application: %s", took.Round(time.Second)); took > 10*time.Minute {
		s.Error("the installation took more than ten minutes")
	}
	s.awaitHealthy()
}

func checkApplicationsArePrivate(s site) {
	sum := s.runOn(3, "apt-get update -qq; apt-cache show shop=1 | sed -n 's/^SHA256: //p'")
	s.runOn(3, `[ -z "$(find /var/cache/apt/archives -name 'shop_*.deb' -perm /o=r)" ]`)
	s.runOn(4, "apt-get update -qq; apt-cache show noded >/dev/null; [ ! -e %s ]", upkeep.PeerAuthFile)
	s.wantFailure(4, "apt-get download shop", "Unable to locate package shop")
	s.wantFailure(4, fmt.Sprintf("/usr/lib/apt/apt-helper download-file https://%s:6443%spool/%s/shop.deb /tmp/shop.deb", s.Addr(1), upkeep.AptPath, sum), "404")
}

func checkCorruptionRejected(s site) {
	before := s.runOn(1, "controld supply -o json | grep name")
	const flip = "printf '\\377\\0' | dd bs=1 seek=300000 conv=notrunc status=none of="
	s.runOn(1, "mkdir /srv/b; tar -xf %s -C /srv/b --strip-components=1; rm %[1]s; cd /srv/b; %s$(echo noded_*.deb); %[2]simages/web.tar", s.copyToHost(1, "now.tar"), flip)
	s.wantFailure(1, "controld supply add /srv/b", "noded_", "images/web.tar", "does not match the signed checksum")
	s.wantFailure(1, "controld supply add --unsigned /srv/b/images/web.tar", "tripod.local/web:1", "damaged")
	if after := s.runOn(1, "rm -r /srv/b; controld supply -o json | grep name"); after != before {
		s.Errorf("the supply has now\n%s", after)
	}
	// Corrupt a package on two peers' disks. They must not serve it, and apt falls back to the next peer.
	s.runOnEach([]int{1, 2}, `cd /var/lib/controld/supply/sha256; %s$(apt-cache show shop=2 | sed -n 's/^SHA256: //p')`, "apt-get update -qq; "+flip)
	s.runOn(3, "cd /tmp; apt-get download -qq shop=2")
	s.awaitHealthy()
}

func checkApplicationUpgrades(s site) {
	s.wantFailure(2, "apt-get update -qq; "+aptInstallCommand+"shop=1.5", "pre-upgrade hook Job shop/check failed")
	s.runOn(1, "controld applications | grep 'shop *failing'")
	s.awaitShopVersion("first")
	s.runOn(2, "%s shop", aptInstallCommand)
	s.awaitShopVersion("second")
	s.wantFailure(1, "kubectl -n shop get job check", "NotFound") // The hook has replaced the failed Job, succeeded, and been deleted.
	s.wantFailure(1, "kubectl -n shop get configmap sale", "NotFound")
	s.wantFailure(1, "controld supply remove shop.example/shop:1", "is needed by")
	s.runOn(2, "%s --allow-downgrades shop=1; kubectl -n shop get configmap sale", aptInstallCommand)
	s.awaitShopVersion("first")
	if out := s.runOn(2, "apt-get remove -y -qq shop"); !strings.Contains(out, "keeps running") {
		s.Errorf("while another peer has it: %s", out)
	}
	s.runOn(3, "apt-get remove -y -qq shop; kubectl -n shop get pvc orders; kubectl -n shop wait --for=delete pod -l app=shop --timeout=2m")
	s.wantFailure(1, "kubectl -n shop get deployment shop", "NotFound")

	// Add a manifest file manually. It contains a custom resource and its CRD.
	const file = "/var/lib/controld/applications/notes.yaml"
	_, err := s.tryRunOnHost(1, strings.NewReader(`{apiVersion: notes.example/v1, kind: Note, metadata: {name: a}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: notes.notes.example}
spec: {group: notes.example, scope: Namespaced, names: {plural: notes, kind: Note}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}
`), "cat >"+file)
	s.must(err)
	until := func(script string) {
		s.await(script, func() error { _, err := s.tryRunOnHost(1, nil, "%s", script); return err })
	}
	until("controld applications | grep 'notes *applied'; kubectl get note a")
	s.wantFailure(1, "mkdir /srv/notes; cp "+file+" /srv/notes/manifests.yaml; controld applications install notes /srv/notes", "was not installed by a package")
	// A duplicate of the file is reported, and its changes are reverted when it is removed.
	s.runOn(1, "sed 's/{name: a}/{name: a, labels: {of: copy}}/' %s >%[1]s.yml", file)
	until("controld applications | grep 'is in each of notes, notes.yaml'; kubectl get notes -l of=copy | grep ^a")
	s.runOn(1, "rm %s.yml", file)
	until(`kubectl get notes -l '!of' | grep ^a`)
	s.runOn(1, "echo '{' >>"+file)
	until("controld status 2>&1 | grep 'application notes is broken'; kubectl get note a")
	s.runOn(1, "rm "+file)
	until(`[ -z "$(kubectl get notes -o name)" ]; controld status; controld supply remove shop.example/shop:1 shop`)
	if left := s.runOn(1, "controld supply; controld applications"); slices.ContainsFunc([]string{"shop", "notes"}, func(w string) bool { return strings.Contains(left, w) }) {
		s.Errorf("left:\n%s", left)
	}
}

// checkPeerChanges checks that a new peer replicates the supply automatically, and that hosts can still download when
// another peer is down.
func checkPeerChanges(s site) {
	s.runOn(4, "%s controld; controld join %s", aptInstallCommand, s.runOn(1, "controld token --role peer -o token"))
	s.await("the new peer has the supply, and hosts know it", func() error {
		_, err := s.tryRunOnHost(1, nil, `controld supply | grep '^%s .* 0$'; grep %s /etc/apt/tripod-supply/mirrors; grep %[2]s /etc/containerd/certs.d/_default/hosts.toml`, s.Host(4), s.Addr(4))
		return err
	})
	s.runOn(1, "systemctl stop controld; apt-get update -qq; cd /tmp; apt-get download -qq kubectl")
	s.runOn(2, `kubectl run far --image=tripod.local/web:1 --image-pull-policy=Always --overrides='{"spec": {"nodeName": "%s"}}'
		kubectl wait --for=condition=Ready pod/far --timeout=2m; kubectl delete pod far`, s.Host(1))
	s.runOn(1, "systemctl start controld")
	s.runOn(2, "controld member remove %s", s.Host(4))
	s.runOn(4, "controld reset --yes; apt-get purge -y -qq controld; apt-get update -qq; apt-cache show libsite")
	s.awaitHealthy()
}
