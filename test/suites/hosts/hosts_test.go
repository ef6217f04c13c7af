//go:build cluster

package hosts

import (
	"cmp"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	// peerAddress is a /32 address on the loopback interface of the peer.
	peerAddress = "192.0.2.1"

	aptInstall = "/srv/repo/setup; apt-get install -y -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "
	join       = "noded join --token-file /root/token"
	workerNode = "kubectl get node k8s-worker -o wide"

	blockNodeAPI = `nft 'add table ip site; add chain ip site input { type filter hook input priority 0; }; add rule ip site input tcp dport 10250 drop'`

	// siteProxy gives every service a proxy that refuses connections.
	siteProxy = "systemctl set-environment HTTP_PROXY=http://127.0.0.1:9 HTTPS_PROXY=http://127.0.0.1:9 NO_PROXY=localhost\n"
)

var (
	bed *testbed.Testbed
	// The peer is a node too. The clone boots in testClone.
	peer, worker, clone testbed.Host
)

// Each step continues with the hosts as the previous one left them.
func TestOrdinaryHosts(t *testing.T) {
	bed = testbed.New(t, testbed.Spec{Name: "hosts", WaitLimit: 3 * time.Minute, Bare: 2, Release: cmp.Or(os.Getenv("FLEET_RELEASE"), "trixie"), Images: []string{"web"}})
	peer, worker, clone = bed.Host(1), bed.Host(2), bed.Host(3)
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
	settings, err := os.ReadFile("../../fleet/noded.yaml")
	if err != nil {
		t.Fatal(err)
	}
	configure := "\ncat >/etc/noded/noded.yaml <<'END'\n" + string(settings) + "END\n"
	t.Run("peer", func(t *testing.T) {
		t.Parallel()
		peer.Run(t, siteProxy+aptInstall+"controld noded tripod-kubectl"+configure+"hostname K8S-Peer; ip address add "+peerAddress+"/32 dev lo")
	})
	t.Run("worker", func(t *testing.T) {
		t.Parallel()
		worker.Run(t, siteProxy+aptInstall+"noded"+configure+`hostname K8S-Worker
			ip -4 address flush dev eth0
			ip address add 192.168.83.7/24 dev eth0
			ip address add $NET.12/24 dev eth0
			ip route add `+peerAddress+` via $NET.11
			ip link add eth1 up type veth peer name eth1-switch
			ip link set eth1-switch up
			ip address add 203.0.113.7/24 dev eth1
			ip route add default via 203.0.113.1`)
	})
}

func testPeerWithCapitalsAndSingleAddress(t *testing.T) {
	peer.Run(t, "controld init --advertise "+peerAddress+" >/dev/null; controld supply add --unsigned /srv/images/web.tar")
	peer.Run(t, "controld token --role node -o token | noded join --token-file - -o json", `"changed": true`, `"node": "k8s-peer"`)
	peer.Run(t, "kubectl get node k8s-peer -o wide", " Ready ", " 192.0.2.1 ")
	worker.Run(t, "umask 077; echo "+peer.Run(t, "controld token --role node -o token")+" >/root/token")
}

func testSecondNICInServiceCIDR(t *testing.T) {
	const listFiles = "find /etc/noded /etc/containerd /var/lib/noded -type f -ls 2>&1"
	before := worker.Run(t, "ip address add 10.96.0.77/24 dev eth1; "+listFiles)
	expectPreflight(t, "networks", "warning", "10.96.0.77")
	worker.ExpectFailure(t, join, "(networks)", "10.96.0.77/24", "eth1")
	if after := worker.Run(t, "ip address del 10.96.0.77/24 dev eth1; "+listFiles); after != before {
		t.Errorf("got the files\n%s\nwant them unchanged:\n%s", after, before)
	}
}

func testSmallNoexecDisk(t *testing.T) {
	worker.Run(t, "mount -t tmpfs -o noexec,size=1030M tmpfs /var/lib/noded; fallocate -l 10M /var/lib/noded/filler")
	expectPreflight(t, "noexec", "warning", "emptyDir")
	worker.ExpectFailure(t, join, "DiskPressure", "nodefs.available")
	worker.Run(t, "umount /var/lib/noded")
}

func testDefaultContainerdConfig(t *testing.T) {
	worker.Run(t, "cd /etc/containerd; cp config.toml /root/packaged.toml; containerd config default >config.toml; systemctl restart containerd")
	expectPreflight(t, "sandbox-image", "failed", "tripod.local/pause:1")
	// Fleet hosts need this setting if the machine withholds CAP_SYS_RESOURCE.
	worker.Run(t, "sed -i '/restrict_oom_score_adj/s/false/true/' /etc/containerd/config.toml; systemctl restart containerd")
	worker.ExpectFailure(t, join, "the pull failed", `sandbox_image = "tripod.local/pause:1"`)
	worker.ExpectFailure(t, "noded status", "no pod can start", "config_path")
	peer.Run(t, workerNode, " NotReady ")

	// The node works with the operator's file once it has that file's sandbox image.
	worker.Await(t, `ctr -n k8s.io images tag tripod.local/pause:1 $(grep -oE '[a-z0-9.]+/pause:[0-9.]+' /etc/containerd/config.toml)`)
	peer.Await(t, workerNode, " Ready ")
}

// The worker has the certificate of a join that failed, so the next join must be as strict as the first.
func testRepeatOfFailedJoin(t *testing.T) {
	worker.Run(t, "cp /root/packaged.toml /etc/containerd/config.toml; "+blockNodeAPI)
	worker.ExpectFailure(t, join, "restarting containerd", "cannot connect to this node")
	worker.Run(t, "nft delete table ip site; "+join)
}

func testMissingOCIRuntime(t *testing.T) {
	const taints = "kubectl get node k8s-worker -o jsonpath='taints={.spec.taints[*].effect}'"
	peer.Await(t, workerNode, " Ready ")
	peer.Run(t, `kubectl run healthy -l test=runc --image tripod.local/web:1 --overrides '{"spec": {"nodeName": "k8s-worker"}}'`)
	peer.Await(t, "kubectl wait --for=condition=Ready pod/healthy")
	worker.Run(t, "mv /usr/sbin/runc /root")
	peer.Run(t, `for name in a b c; do kubectl run $name -l test=runc --image tripod.local/web:1 --overrides '{"spec": {"nodeName": "k8s-worker"}}'; done`)
	worker.Await(t, "! noded status", "the last 3 pods", "runc")
	worker.Await(t, "! noded status", "test sandbox")
	peer.AwaitEqual(t, taints, "taints=NoSchedule")
	// The pod stays ready for longer than the grace period of the Node's Ready condition.
	peer.ExpectFailure(t, "kubectl wait --for=condition=Ready=false --timeout=50s pod/healthy", "timed out")
	peer.Run(t, workerNode, " Ready ")
	worker.Run(t, "mv /root/runc /usr/sbin")
	worker.Await(t, "noded status", "all is well")
	peer.AwaitEqual(t, taints, "taints=")
	peer.Run(t, "kubectl delete pods -l test=runc")
}

func testTwoSubnets(t *testing.T) {
	address := worker.Addr()
	expectPreflight(t, "address", "ok", address+", the source address of the route")
	peer.Run(t, workerNode, " "+address+" ")
}

func testSiteProxy(t *testing.T) {
	worker.Await(t, "noded status", "add 192.0.2.1 to NO_PROXY")
	peer.Run(t, `kubectl run web --image tripod.local/web:1 --port 8080 --expose --overrides '{"spec": {"nodeName": "k8s-worker"}}'`)
	peer.Await(t, "kubectl events --for pod/web", "NO_PROXY must include the peers")
	worker.Run(t, `mkdir -p /etc/systemd/system/containerd.service.d
		printf '[Service]\nEnvironment=NO_PROXY=%s\n' `+peerAddress+` >/etc/systemd/system/containerd.service.d/proxy.conf
		systemctl daemon-reload; systemctl restart containerd`)
	awaitWorkingPod(t)
}

// awaitWorkingPod waits for logs and exec, and for the pod's Service to answer the pod and the other node.
func awaitWorkingPod(t *testing.T) {
	t.Helper()
	peer.Await(t, `kubectl logs web; kubectl exec web -- /web get http://web:8080/
		wget -q -T 3 -t 1 -O - http://$(kubectl get service web -o 'jsonpath={.spec.clusterIP}'):8080/`)
	worker.Await(t, "noded status", "all is well")
}

func testProxyModes(t *testing.T) {
	for _, mode := range []string{"iptables", "nftables"} {
		worker.Run(t, "sed -i '/^proxy:/d' /etc/noded/noded.yaml; echo 'proxy: {mode: "+mode+"}' >>/etc/noded/noded.yaml; systemctl reload noded")
		worker.Await(t, "noded status", " by "+mode+", 0 in error")
		awaitWorkingPod(t)
	}
}

func testRepeatedJoin(t *testing.T) {
	const processes = "systemctl show --property MainPID noded containerd"
	peer.Run(t, "kubectl -n kube-system delete secret --field-selector type=bootstrap.kubernetes.io/token", "deleted")
	before := worker.Run(t, processes)
	worker.Run(t, join+" -o json 2>/dev/null | python3 -m json.tool", `"changed": false`)
	worker.Run(t, processes, before)
	t.Log("\n" + worker.Run(t, "noded preflight"))
}

func testUnreachablePort(t *testing.T) {
	worker.Run(t, blockNodeAPI)
	worker.ExpectFailure(t, "noded status", "cannot connect to this node", ":10250")
	expectPreflight(t, "reachability", "failed", "firewall")
	peer.Await(t, "! controld status", worker.Addr()+":10250")
	worker.Run(t, "nft delete table ip site; nft add table ip kube-proxy")
	expectPreflight(t, "leftovers", "warning", "nft delete table ip kube-proxy")
	worker.Await(t, "! noded status", "nft delete table ip kube-proxy")
	worker.Run(t, "nft delete table ip kube-proxy")
	worker.Await(t, "noded status", "all is well")
}

func testChangedAddress(t *testing.T) {
	peer.Run(t, "ip route add 198.51.100.7 dev eth0")
	// Without machine.json, the state is that of an earlier release. testClone needs noded to write the file as it restarts.
	worker.Run(t, `rm /var/lib/noded/pki/machine.json
		ip -4 address flush dev eth0
		ip address add 198.51.100.7/32 dev eth0
		ip route add $NET.11 dev eth0
		ip route add `+peerAddress+` via $NET.11`)
	peer.Await(t, workerNode, " Ready ", " 198.51.100.7 ")
	worker.Await(t, "openssl x509 -noout -ext subjectAltName -in /var/lib/noded/pki/serving.pem", "198.51.100.7")
	awaitWorkingPod(t)
}

func copyToClone(t *testing.T, source testbed.Host, tarArguments string) {
	t.Helper()
	archive, err := source.Exec(t.Context(), nil, "cd /; tar -c "+tarArguments)
	if err != nil {
		t.Fatalf("copy the files: exit code %d: %s", archive.ExitCode, archive.Stderr)
	}
	_, err = clone.Exec(t.Context(), strings.NewReader(archive.Stdout), "tar -x -C /")
	testbed.Must(t, err)
}

func testClone(t *testing.T) {
	testbed.Must(t, bed.Fleet.Up(t.Context(), clone.Number))
	copyToClone(t, worker, "--exclude pods usr/bin/noded etc/noded var/lib/noded root/token")
	clone.Run(t, "ip route add "+peerAddress+" via $NET.11")
	for _, command := range []string{"timeout 60 noded run", "noded status", "noded preflight", join} {
		clone.ExpectFailure(t, command, "appears to be a clone", "noded reset")
	}
	clone.Run(t, "noded reset --yes", "do not delete that Node")
	peer.Run(t, workerNode, " Ready ", " 198.51.100.7 ")
}

func testPeerCloneWithSameMachineID(t *testing.T) {
	copyToClone(t, peer, "usr/bin/controld etc/controld etc/passwd etc/group var/lib/controld/pki var/lib/controld/peer.json")
	clone.Run(t, "cp /etc/machine-id /var/lib/controld; chown -R controld /var/lib/controld")
	const start = "timeout 60 runuser -u controld controld run"
	clone.ExpectFailure(t, start, "appears to be a clone", "controld reset")
	// The clone must stay down when it no longer reaches the original.
	clone.ExpectFailure(t, "ip route del "+peerAddress+"; "+start, "appears to be a clone")
}

func testPurgeWithoutReset(t *testing.T) {
	worker.Run(t, "ip route add blackhole 198.18.0.0/24 proto 84; apt-get purge -y -qq noded", "purged without 'noded reset'")
	worker.Run(t, aptInstall+"noded; noded reset --yes 2>&1", "remove the join record: done\nnoded's containerd configuration")
	if out := worker.Run(t, "apt-get purge -y -qq noded 2>&1"); strings.Contains(out, "noded reset") {
		t.Errorf("the purge after a reset: got\n%s\nwant no warning", out)
	}
	left := worker.Run(t, `exec 2>&1; diff /root/packaged.toml /etc/containerd/config.toml
		ctr -n k8s.io containers list -q
		{ ip link; nft list ruleset; } | grep -iE 'tripod|cni0' || true
		ip route show proto 84`)
	if want := "blackhole 198.18.0.0/24"; left != want {
		t.Errorf("got these remains:\n%s\nwant only the foreign route %q", left, want)
	}
}

// expectPreflight checks one result of `noded preflight` on the worker.
func expectPreflight(t *testing.T, check, status, text string) {
	t.Helper()
	out, err := worker.Try("noded preflight -o json " + peerAddress)
	var report struct {
		OK     bool
		Checks []struct{ Check, Status, Message, Fix string }
	}
	if json.Unmarshal([]byte(out), &report) == nil && report.OK == (err == nil) {
		for _, r := range report.Checks {
			if r.Check == check && r.Status == status && strings.Contains(r.Message+r.Fix, text) {
				return
			}
		}
	}
	t.Fatalf("got success=%v and\n%s\nwant the check %s to be %s with %q", err == nil, out, check, status, text)
}
