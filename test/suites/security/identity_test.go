//go:build cluster

package security

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func TestIdentities_InANewCluster(t *testing.T) {
	bootHosts(t, 3)
	bed.Host(1).Run(t, "controld init")
	addNode(t, bed.Host(1))
	t.Run("controllers and the kubelet client", checkControllerIdentities)
	t.Run("CRD paths", checkCRDPaths)
	t.Run("admin revocation", checkAdminRevocation)
	t.Run("a revoked user", checkRevokedUser)
	t.Run("a removed node", checkRemovedNode)
}

// checkControllerIdentities needs a cluster of one peer, so that one audit log has all requests.
func checkControllerIdentities(t *testing.T) {
	const auditLog = " /var/lib/controld/audit/audit.log"
	peer := bed.Host(1)
	peer.Run(t, `kubectl create namespace shop
kubectl -n shop create deployment web --image tripod.local/pause:1
kubectl -n shop expose deployment web --port 80
kubectl -n shop rollout status deployment web --timeout 3m`)
	peer.Await(t, "kubectl -n shop get events", "Scheduled", "ScalingReplicaSet", "SuccessfulCreate")
	peer.Await(t, `kubectl get --raw "/api/v1/nodes/$(kubectl get nodes -o 'jsonpath={.items[0].metadata.name}')/proxy/pods"`, "shop")
	peer.Run(t, "kubectl -n shop delete deployment web --cascade=foreground; kubectl delete namespace shop --timeout 3m")
	for account, resource := range map[string]string{
		"deployment-controller": "replicasets", "replicaset-controller": "pods", "generic-garbage-collector": "pods",
		"namespace-controller": "namespaces", "certificate-controller": "certificatesigningrequests", "tripod-dns-controller": "services",
	} {
		peer.Await(t, `grep '"username":"system:serviceaccount:kube-system:`+account+`"'`+auditLog, `"resource":"`+resource+`"`)
	}
	peer.ExpectFailure(t, "grep system:tripod:controllers"+auditLog+` | grep '"authorization.k8s.io/decision":"forbid"'`)
	peer.ExpectFailure(t, "journalctl -u controld | grep 'is forbidden: User'")

	const files = "/var/lib/controld/pki/"
	peer.ExpectFailure(t, "kubectl --kubeconfig /dev/null --server https://"+bed.Host(1).Addr()+":6443 --certificate-authority "+files+"ca.crt"+
		" --client-certificate "+files+"apiserver-kubelet-client.crt --client-key "+files+"apiserver-kubelet-client.key get secrets", "Forbidden")
}

func checkAdminRevocation(t *testing.T) {
	first, second, third := bed.Host(1), bed.Host(2), bed.Host(3)
	second.JoinPeer(t, bed.Host(1))
	for _, h := range []testbed.Host{first, second} {
		if out := h.Run(t, "kubectl auth whoami", "tripod:admins"); strings.Contains(out, "system:masters") {
			t.Errorf("%s: got %s, want an admin outside of system:masters", h, out)
		}
	}
	first.Run(t, "cp /etc/controld/admin.kubeconfig /root/old")
	second.Run(t, "controld kubeconfig -o /root/old; kubectl --kubeconfig /root/old get nodes")

	second.Run(t, "controld kubeconfig revoke-admin; kubectl get nodes")
	first.Await(t, "! cmp -s /root/old /etc/controld/admin.kubeconfig && kubectl get nodes")
	for _, h := range []testbed.Host{first, second} {
		h.ExpectFailure(t, "kubectl --kubeconfig /root/old get --raw /api", "must be logged in")
		h.ExpectFailure(t, "controld kubeconfig --renew /root/old", "revoked")
	}

	// A peer that joins after a revocation, or is down during one, gets a valid kubeconfig too.
	third.JoinPeer(t, bed.Host(1))
	third.Run(t, "kubectl get nodes; cp /etc/controld/admin.kubeconfig /root/old; systemctl stop controld")
	first.Run(t, "controld kubeconfig revoke-admin")
	third.Run(t, "systemctl start controld")
	third.Await(t, "kubectl get nodes")
	third.ExpectFailure(t, "kubectl --kubeconfig /root/old get --raw /api", "must be logged in")

	// The break-glass kubeconfig repairs an RBAC lockout.
	third.Run(t, "kubectl delete clusterrolebinding tripod:admins --wait=false")
	third.Await(t, "! kubectl get nodes", "Forbidden")
	third.Run(t, "kubectl --kubeconfig /etc/controld/break-glass.kubeconfig create clusterrolebinding tripod:admins --clusterrole cluster-admin --group tripod:admins")
	third.Await(t, "kubectl get nodes")
}
