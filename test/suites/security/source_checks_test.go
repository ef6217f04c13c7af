//go:build cluster

package security

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// The init container adds an unused address of its node's pod CIDR and connects from it, before anything else in the pod
// has run. Without source address checks, the server would answer. curl's exit code 28 means a timeout.
const foreignSourcePod = `apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  nodeName: %[1]s
  initContainers:
  - name: first
    image: tripod.local/client:1
    securityContext: {capabilities: {add: [NET_ADMIN]}}
    command: [sh, -c, 'ip address add %[2]s/32 dev eth0 && curl -s -m 3 --interface %[2]s http://%[3]s; echo "exit code $?"']
  containers:
  - name: main
    image: tripod.local/client:1
    securityContext: {capabilities: {add: [NET_ADMIN]}}
    command: [sleep, infinity]
`

func TestPodNetwork_SourceChecks(t *testing.T) {
	bootHosts(t, 2)
	first, second := bed.Host(1), bed.Host(2)
	first.Run(t, "controld init")
	first.Await(t, "kubectl label --overwrite namespace default pod-security.kubernetes.io/enforce=privileged") // for NET_ADMIN
	for _, h := range []testbed.Host{first, second} {
		addNode(t, h)
		h.Run(t, "echo 'network: {vxlan: always}' >>/etc/noded/noded.yaml; systemctl restart noded")
	}
	clientNode, serverNode := first.Run(t, "uname -n"), second.Run(t, "uname -n")
	first.Await(t, "kubectl wait --for condition=Ready --timeout 10s node "+clientNode+" "+serverNode+" && kubectl get serviceaccount default")
	first.Run(t, fmt.Sprintf(`kubectl run web --image tripod.local/nginx:1 --overrides '{"spec":{"nodeName":%q}}'`, serverNode))
	first.Run(t, "kubectl expose pod web --port 80 && kubectl wait --for condition=Ready --timeout 3m pod/web")
	server := first.Run(t, "kubectl get pod web -o jsonpath={.status.podIP}")
	podCIDR, err := netip.ParsePrefix(first.Run(t, "kubectl get node "+clientNode+" -o jsonpath={.spec.podCIDR}"))
	testbed.Must(t, err)
	unused := strings.TrimSuffix(podCIDR.Addr().String(), "0") + "200"
	first.Await(t, "wget -q -T 3 -t 1 -O /dev/null http://"+server)
	first.WriteFile(t, "/root/client.yaml", fmt.Sprintf(foreignSourcePod, clientNode, unused, server))
	first.Run(t, "kubectl apply -f /root/client.yaml && kubectl wait --for condition=Ready --timeout 3m pod/client")
	first.Await(t, "kubectl logs client -c first", "exit code 28")

	const inPod = "kubectl exec client -c main -- "
	const curl = inPod + "curl -fs -m 3 "
	expectChecks := func() {
		t.Helper()
		first.Await(t, inPod+"ip neighbour flush all && "+curl+"http://web")
		first.ExpectFailure(t, curl+"--interface "+unused+" http://"+server, "exit code 28")
	}
	expectChecks()
	first.Run(t, "echo 'proxy: {mode: iptables}' >>/etc/noded/noded.yaml; systemctl restart noded")
	expectChecks()

	mac := first.Run(t, inPod+"cat /sys/class/net/eth0/address")
	first.Run(t, inPod+"ip link set eth0 address 02:00:00:00:00:99")
	first.ExpectFailure(t, curl+"http://"+server, "exit code")
	first.Run(t, inPod+"ip link set eth0 address "+mac)
	expectChecks()

	// The pod's own node drops a datagram for another node's VXLAN port, before it would be masqueraded.
	const counter = "nft list chain ip tripod_vxlan check | grep 'from the pod bridge'"
	first.Run(t, counter, "packets 0 ")
	first.ExpectFailure(t, curl+"tftp://"+bed.Host(2).Addr()+":8472/file", "exit code 28")
	first.Run(t, counter+" | grep -v 'packets 0 '")

	first.Run(t, "nft flush ruleset; nft list tables", "bridge tripod_source", "ip tripod_vxlan")
	expectChecks()
}
