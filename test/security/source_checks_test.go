//go:build cluster

package security

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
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
	first, second := host(1), host(2)
	first.run(t, "controld init")
	for _, h := range []host{first, second} {
		h.joinNode(t)
		h.run(t, "echo 'network: {vxlan: always}' >>/etc/noded/noded.yaml; systemctl restart noded")
	}
	clientNode, serverNode := first.run(t, "uname -n"), second.run(t, "uname -n")
	first.await(t, "kubectl wait --for condition=Ready --timeout 10s node "+clientNode+" "+serverNode+" && kubectl get serviceaccount default")
	first.run(t, fmt.Sprintf(`kubectl run web --image tripod.local/nginx:1 --overrides '{"spec":{"nodeName":%q}}'`, serverNode))
	first.run(t, "kubectl expose pod web --port 80 && kubectl wait --for condition=Ready --timeout 3m pod/web")
	server := first.run(t, "kubectl get pod web -o jsonpath={.status.podIP}")
	podCIDR, err := netip.ParsePrefix(first.run(t, "kubectl get node "+clientNode+" -o jsonpath={.spec.podCIDR}"))
	must(t, err)
	unused := strings.TrimSuffix(podCIDR.Addr().String(), "0") + "200"
	first.await(t, "wget -q -T 3 -t 1 -O /dev/null http://"+server)
	first.writeFile(t, "/root/client.yaml", fmt.Sprintf(foreignSourcePod, clientNode, unused, server))
	first.run(t, "kubectl apply -f /root/client.yaml && kubectl wait --for condition=Ready --timeout 3m pod/client")
	first.await(t, "kubectl logs client -c first", "exit code 28")

	const inPod = "kubectl exec client -c main -- "
	const curl = inPod + "curl -fs -m 3 "
	expectChecks := func() {
		t.Helper()
		first.await(t, inPod+"ip neighbour flush all && "+curl+"http://web")
		first.expectFailure(t, curl+"--interface "+unused+" http://"+server, "exit code 28")
	}
	expectChecks()
	first.run(t, "echo 'proxy: {mode: iptables}' >>/etc/noded/noded.yaml; systemctl restart noded")
	expectChecks()

	mac := first.run(t, inPod+"cat /sys/class/net/eth0/address")
	first.run(t, inPod+"ip link set eth0 address 02:00:00:00:00:99")
	first.expectFailure(t, curl+"http://"+server, "exit code")
	first.run(t, inPod+"ip link set eth0 address "+mac)
	expectChecks()

	// The pod's own node drops a datagram for another node's VXLAN port, before it would be masqueraded.
	const counter = "nft list chain ip tripod_vxlan check | grep 'from the pod bridge'"
	first.run(t, counter, "packets 0 ")
	first.expectFailure(t, curl+"tftp://"+hosts.Addr(2)+":8472/file", "exit code 28")
	first.run(t, counter+" | grep -v 'packets 0 '")

	first.run(t, "nft flush ruleset")
	first.await(t, "nft list tables", "bridge tripod_source", "ip tripod_vxlan")
	expectChecks()
}
