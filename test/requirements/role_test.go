//go:build cluster

package requirements

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	roleLabel = "node-role.kubernetes.io/control-plane"
	peerLabel = "node-restriction.kubernetes.io/tripod-peer"
)

func TestRoleLabel_FollowsMembership(t *testing.T) {
	awaitHealthy(t)
	// Neither Node has a host. The first reports a peer's host name and address, and the second has an operator's label.
	apply(t, fmt.Sprintf(`
apiVersion: v1
kind: Node
metadata: {name: claimant}
status:
  addresses: [{type: InternalIP, address: %s}, {type: Hostname, address: %s}]
  daemonEndpoints: {kubeletEndpoint: {Port: 10250}}
---
apiVersion: v1
kind: Node
metadata: {name: manual, labels: {%s: ""}}`, hosts.Addr(int(last)), last.name(), roleLabel))
	awaitRoles := func(peers ...host) {
		t.Helper()
		want := []string{"manual"}
		for _, h := range peers {
			want = append(want, h.name())
		}
		slices.Sort(want)
		first.await(t, `kubectl get nodes | awk '$3 == "control-plane" {print $1}'`, strings.Join(want, "\n"))
	}
	awaitRoles(allHosts...)
	first.await(t, "kubectl get nodes -l "+peerLabel+" -o 'jsonpath={.items[*].spec.taints}'", "")
	for _, label := range []string{roleLabel, peerLabel} {
		first.await(t, "kubectl --as system:node:claimant --as-group system:nodes label node claimant "+label+"= 2>&1 | grep -o 'not allowed to modify labels'", "not allowed to modify labels")
	}

	t.Log("Host 5 stops being a peer, host 2 opts out, and noded stops on host 3.")
	first.run(t, "rm -f roles.db; controld snapshot save /root/roles.db")
	host(3).run(t, "systemctl stop noded")
	first.run(t, "kubectl annotate node "+host(2).name()+" tripod.dev/control-plane-role=false; controld member remove "+last.name())
	last.run(t, "controld reset --yes")
	awaitRoles(1, 3, 4)
	host(3).run(t, "systemctl start noded")

	t.Log("The snapshot has no opt-out, and has the role on host 5, which is still not a peer.")
	first.run(t, "controld snapshot restore --yes /root/roles.db")
	awaitRoles(1, 2, 3, 4)

	first.await(t, `{ controld status || true; } | grep -cE ' (leader|voter) +up '`, "4")
	must(t, last.joinAsPeer())
	awaitRoles(allHosts...)
}
