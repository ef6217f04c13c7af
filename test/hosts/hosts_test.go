//go:build cluster

package hosts

import (
	"os"
	"strings"
	"testing"
)

const (
	aptInstall = "/srv/repo/setup; apt-get install -y -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "
	join       = "noded join --token-file /root/token"
	workerNode = "kubectl get node k8s-worker -o wide"

	blockNodeAPI = `nft 'add table ip site; add chain ip site input { type filter hook input priority 0; }; add rule ip site input tcp dport 10250 drop'`

	// siteProxy gives every service a proxy that refuses connections.
	siteProxy = "systemctl set-environment HTTP_PROXY=http://127.0.0.1:9 HTTPS_PROXY=http://127.0.0.1:9 NO_PROXY=localhost\n"
)

// Each step continues with the hosts as the previous one left them.
func TestOrdinaryHosts(t *testing.T) {
	if os.Getenv("TRIPOD_HOSTS_TEST") == "" {
		t.Fatal("this test needs its own fleet: run `make hosts-test`")
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"Install", install},
		{"PeerWithCapitalsAndSingleAddress", testPeerWithCapitalsAndSingleAddress},
		{"SecondNICInServiceCIDR", testSecondNICInServiceCIDR},
		{"SmallNoexecDisk", testSmallNoexecDisk},
		{"DefaultContainerdConfig", testDefaultContainerdConfig},
		{"RepeatOfFailedJoin", testRepeatOfFailedJoin},
		{"TwoSubnets", testTwoSubnets},
		{"SiteProxy", testSiteProxy},
		{"MissingOCIRuntime", testMissingOCIRuntime},
		{"ProxyModes", testProxyModes},
		{"RepeatedJoin", testRepeatedJoin},
		{"UnreachablePort", testUnreachablePort},
		{"ChangedAddress", testChangedAddress},
		{"Clone", testClone},
		{"PeerCloneWithSameMachineID", testPeerCloneWithSameMachineID},
		{"PurgeWithoutReset", testPurgeWithoutReset},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func install(t *testing.T) {
	settings, err := os.ReadFile("../fleet/noded.yaml")
	if err != nil {
		t.Fatal(err)
	}
	configure := "\ncat >/etc/noded/noded.yaml <<'END'\n" + string(settings) + "END\n"
	t.Run("peer", func(t *testing.T) {
		t.Parallel()
		peer.run(t, siteProxy+aptInstall+"controld noded tripod-kubectl"+configure+"hostname K8S-Peer; ip address add $PEER/32 dev lo")
	})
	t.Run("worker", func(t *testing.T) {
		t.Parallel()
		worker.run(t, siteProxy+aptInstall+"noded"+configure+`hostname K8S-Worker
			ip -4 address flush dev eth0
			ip address add 192.168.83.7/24 dev eth0
			ip address add $NET.12/24 dev eth0
			ip route add $PEER via $NET.11
			ip link add eth1 up type veth peer name eth1-switch
			ip link set eth1-switch up
			ip address add 203.0.113.7/24 dev eth1
			ip route add default via 203.0.113.1`)
	})
}

func testPeerWithCapitalsAndSingleAddress(t *testing.T) {
	peer.run(t, "controld init --advertise $PEER >/dev/null; controld supply add --unsigned /srv/images/web.tar")
	peer.run(t, "controld token --role node -o token | noded join --token-file - -o json", `"changed": true`, `"node": "k8s-peer"`)
	peer.run(t, "kubectl get node k8s-peer -o wide", " Ready ", " 192.0.2.1 ")
	worker.run(t, "umask 077; echo "+peer.run(t, "controld token --role node -o token")+" >/root/token")
}

func testSecondNICInServiceCIDR(t *testing.T) {
	const listFiles = "find /etc/noded /etc/containerd /var/lib/noded -type f -ls"
	before := worker.run(t, "ip address add 10.96.0.77/24 dev eth1; "+listFiles)
	worker.expectPreflight(t, "networks", "warning", "10.96.0.77")
	worker.expectFailure(t, join, "(networks)", "10.96.0.77/24", "eth1")
	if after := worker.run(t, "ip address del 10.96.0.77/24 dev eth1; "+listFiles); after != before {
		t.Errorf("got the files\n%s\nwant them unchanged:\n%s", after, before)
	}
}

func testSmallNoexecDisk(t *testing.T) {
	worker.run(t, "mount -t tmpfs -o noexec,size=1030M tmpfs /var/lib/noded; fallocate -l 10M /var/lib/noded/filler")
	worker.expectPreflight(t, "noexec", "warning", "emptyDir")
	worker.expectFailure(t, join, "DiskPressure", "nodefs.available")
	worker.run(t, "umount /var/lib/noded")
}

func testDefaultContainerdConfig(t *testing.T) {
	worker.run(t, "cd /etc/containerd; cp config.toml /root/packaged.toml; containerd config default >config.toml; systemctl restart containerd")
	worker.expectPreflight(t, "sandbox-image", "failed", "tripod.local/pause:1")
	// Fleet hosts need this setting if the machine withholds CAP_SYS_RESOURCE.
	worker.run(t, "sed -i '/restrict_oom_score_adj/s/false/true/' /etc/containerd/config.toml; systemctl restart containerd")
	worker.expectFailure(t, join, "the pull failed", `sandbox_image = "tripod.local/pause:1"`)
	worker.expectFailure(t, "noded status", "no pod can start", "config_path")
	peer.run(t, workerNode, " NotReady ")

	// The node works with the operator's file once it has that file's sandbox image.
	worker.await(t, `ctr -n k8s.io images tag tripod.local/pause:1 $(grep -oE '[a-z0-9.]+/pause:[0-9.]+' /etc/containerd/config.toml)`)
	peer.await(t, workerNode, " Ready ")
}

// The worker has the certificate of a join that failed, so the next join must be as strict as the first.
func testRepeatOfFailedJoin(t *testing.T) {
	worker.run(t, "cp /root/packaged.toml /etc/containerd/config.toml; "+blockNodeAPI)
	worker.expectFailure(t, join, "restarting containerd", "cannot connect to this node")
	worker.run(t, "nft delete table ip site; "+join)
}

func testMissingOCIRuntime(t *testing.T) {
	worker.run(t, "mv /usr/sbin/runc /root")
	peer.run(t, `for name in a b c; do kubectl run $name -l test=runc --image tripod.local/web:1 --overrides '{"spec": {"nodeName": "k8s-worker"}}'; done`)
	worker.await(t, "! noded status", "the last 3 pods", "runc")
	worker.run(t, "mv /root/runc /usr/sbin")
	worker.await(t, "noded status", "all is well")
	peer.run(t, "kubectl delete pods -l test=runc")
}

func testTwoSubnets(t *testing.T) {
	address := hosts.Addr(int(worker))
	worker.expectPreflight(t, "address", "ok", address+", the source address of the route")
	peer.run(t, workerNode, " "+address+" ")
}

func testSiteProxy(t *testing.T) {
	worker.await(t, "noded status", "add 192.0.2.1 to NO_PROXY")
	peer.run(t, `kubectl run web --image tripod.local/web:1 --port 8080 --expose --overrides '{"spec": {"nodeName": "k8s-worker"}}'`)
	peer.await(t, "kubectl events --for pod/web", "NO_PROXY must include the peers")
	worker.run(t, `mkdir -p /etc/systemd/system/containerd.service.d
		printf '[Service]\nEnvironment=NO_PROXY=%s\n' $PEER >/etc/systemd/system/containerd.service.d/proxy.conf
		systemctl daemon-reload; systemctl restart containerd`)
	awaitWorkingPod(t)
}

// awaitWorkingPod waits for logs and exec, and for the pod's Service to answer the pod and the other node.
func awaitWorkingPod(t *testing.T) {
	t.Helper()
	peer.await(t, `kubectl logs web; kubectl exec web -- /web get http://web:8080/
		wget -q -T 3 -t 1 -O - http://$(kubectl get service web -o 'jsonpath={.spec.clusterIP}'):8080/`)
	worker.await(t, "noded status", "all is well")
}

func testProxyModes(t *testing.T) {
	for _, mode := range []string{"iptables", "nftables"} {
		worker.run(t, "sed -i '/^proxy:/d' /etc/noded/noded.yaml; echo 'proxy: {mode: "+mode+"}' >>/etc/noded/noded.yaml; systemctl reload noded")
		worker.await(t, "noded status", " by "+mode+", 0 in error")
		awaitWorkingPod(t)
	}
}

func testRepeatedJoin(t *testing.T) {
	const processes = "systemctl show --property MainPID noded containerd"
	peer.run(t, "kubectl -n kube-system delete secret --field-selector type=bootstrap.kubernetes.io/token", "deleted")
	before := worker.run(t, processes)
	worker.run(t, join+" -o json 2>/dev/null | python3 -m json.tool", `"changed": false`)
	worker.run(t, processes, before)
	t.Log("\n" + worker.run(t, "noded preflight"))
}

func testUnreachablePort(t *testing.T) {
	worker.run(t, blockNodeAPI)
	worker.expectFailure(t, "noded status", "cannot connect to this node", ":10250")
	worker.expectPreflight(t, "reachability", "failed", "firewall")
	peer.await(t, "! controld status", hosts.Addr(int(worker))+":10250")
	worker.run(t, "nft delete table ip site")
	worker.await(t, "noded status", "all is well")
}

func testChangedAddress(t *testing.T) {
	peer.run(t, "ip route add 198.51.100.7 dev eth0")
	// Without machine.json, the state is that of an earlier release. testClone needs noded to write the file as it restarts.
	worker.run(t, `rm /var/lib/noded/pki/machine.json
		ip -4 address flush dev eth0
		ip address add 198.51.100.7/32 dev eth0
		ip route add $NET.11 dev eth0
		ip route add $PEER via $NET.11`)
	peer.await(t, workerNode, " Ready ", " 198.51.100.7 ")
	worker.await(t, "openssl x509 -noout -ext subjectAltName -in /var/lib/noded/pki/serving.pem", "198.51.100.7")
	awaitWorkingPod(t)
}

func copyToClone(t *testing.T, source host, tarArguments string) {
	t.Helper()
	archive, err := hosts.Sh(t.Context(), int(source), "cd /; tar -c "+tarArguments)
	if err != nil {
		t.Fatalf("copy the files: %.1000s", err)
	}
	extract := hosts.Command(t.Context(), "in", "3", "tar", "-x", "-C", "/")
	extract.Stdin = strings.NewReader(archive)
	if out, err := extract.CombinedOutput(); err != nil {
		t.Fatalf("extract the files: %v: %s", err, out)
	}
}

func testClone(t *testing.T) {
	if err := hosts.Up(t.Context(), int(clone)); err != nil {
		t.Fatal(err)
	}
	copyToClone(t, worker, "--exclude pods usr/bin/noded etc/noded var/lib/noded root/token")
	clone.run(t, "ip route add $PEER via $NET.11")
	for _, command := range []string{"timeout 60 noded run", "noded status", "noded preflight", join} {
		clone.expectFailure(t, command, "appears to be a clone", "noded reset")
	}
	clone.run(t, "noded reset --yes", "do not delete that Node")
	peer.run(t, workerNode, " Ready ", " 198.51.100.7 ")
}

func testPeerCloneWithSameMachineID(t *testing.T) {
	copyToClone(t, peer, "usr/bin/controld etc/controld etc/passwd etc/group var/lib/controld/pki var/lib/controld/peer.json")
	clone.run(t, "cp /etc/machine-id /var/lib/controld; chown -R controld /var/lib/controld")
	const start = "timeout 60 runuser -u controld controld run"
	clone.expectFailure(t, start, "appears to be a clone", "controld reset")
	// The clone must stay down when it no longer reaches the original.
	clone.expectFailure(t, "ip route del $PEER; "+start, "appears to be a clone")
}

func testPurgeWithoutReset(t *testing.T) {
	worker.run(t, "ip route add blackhole 198.18.0.0/24 proto 84; apt-get purge -y -qq noded", "purged without 'noded reset'")
	worker.run(t, aptInstall+"noded; noded reset --yes", "remove the join record: done\nnoded's containerd configuration")
	if out := worker.run(t, "apt-get purge -y -qq noded"); strings.Contains(out, "noded reset") {
		t.Errorf("the purge after a reset: got\n%s\nwant no warning", out)
	}
	left := worker.run(t, `diff /root/packaged.toml /etc/containerd/config.toml
		ctr -n k8s.io containers list -q
		{ ip link; nft list ruleset; } | grep -iE 'tripod|cni0' || true
		ip route show proto 84`)
	if want := "blackhole 198.18.0.0/24"; left != want {
		t.Errorf("got these remains:\n%s\nwant only the foreign route %q", left, want)
	}
}
