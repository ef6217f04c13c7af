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
	bed.AwaitHealthy(t)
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
metadata: {name: manual, labels: {%s: ""}}`, last.Addr(), last.Name(), roleLabel))
	awaitRoles := func(peers ...int) {
		t.Helper()
		want := []string{"manual"}
		for _, number := range peers {
			want = append(want, bed.Host(number).Name())
		}
		slices.Sort(want)
		first.AwaitEqual(t, `kubectl get nodes | awk '$3 == "control-plane" {print $1}'`, strings.Join(want, "\n"))
	}
	awaitRoles(1, 2, 3, 4, 5)
	first.AwaitEqual(t, "kubectl get nodes -l "+peerLabel+" -o 'jsonpath={.items[*].spec.taints}'", "")
	for _, label := range []string{roleLabel, peerLabel} {
		first.AwaitEqual(t, "kubectl --as system:node:claimant --as-group system:nodes label node claimant "+label+"= 2>&1 | grep -o 'not allowed to modify labels'", "not allowed to modify labels")
	}

	t.Log("Host 5 stops being a peer, host 2 opts out, and noded stops on host 3.")
	first.Run(t, "rm -f /root/roles.db; controld snapshot save /root/roles.db")
	bed.Host(3).Run(t, "systemctl stop noded")
	first.Run(t, "kubectl annotate node "+bed.Host(2).Name()+" tripod.dev/control-plane-role=false; controld member remove "+last.Name())
	last.Run(t, "controld reset --yes")
	awaitRoles(1, 3, 4)
	bed.Host(3).Run(t, "systemctl start noded")

	t.Log("The snapshot has no opt-out, and has the role on host 5, which is still not a peer.")
	first.Run(t, "controld snapshot restore --yes /root/roles.db")
	awaitRoles(1, 2, 3, 4)

	first.AwaitEqual(t, `{ controld status || true; } | grep -cE ' (leader|voter) +up '`, "4")
	last.JoinPeer(t, first)
	awaitRoles(1, 2, 3, 4, 5)
}
