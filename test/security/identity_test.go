//go:build cluster

package security

import (
	"strings"
	"testing"
)

func TestIdentities_InANewCluster(t *testing.T) {
	bootHosts(t, 3)
	host(1).run(t, "controld init")
	host(1).joinNode(t)
	t.Run("controllers and the kubelet client", checkControllerIdentities)
	t.Run("CRD paths", checkCRDPaths)
	t.Run("admin revocation", checkAdminRevocation)
}

// checkControllerIdentities needs a cluster of one peer, so that one audit log has all requests.
func checkControllerIdentities(t *testing.T) {
	const auditLog = " /var/lib/controld/audit/audit.log"
	peer := host(1)
	peer.run(t, `kubectl create namespace shop
kubectl -n shop create deployment web --image tripod.local/pause:1
kubectl -n shop expose deployment web --port 80
kubectl -n shop rollout status deployment web --timeout 3m`)
	peer.await(t, "kubectl -n shop get events", "Scheduled", "ScalingReplicaSet", "SuccessfulCreate")
	peer.await(t, `kubectl get --raw "/api/v1/nodes/$(kubectl get nodes -o 'jsonpath={.items[0].metadata.name}')/proxy/pods"`, "shop")
	peer.run(t, "kubectl -n shop delete deployment web --cascade=foreground; kubectl delete namespace shop --timeout 3m")
	for account, resource := range map[string]string{
		"deployment-controller": "replicasets", "replicaset-controller": "pods", "generic-garbage-collector": "pods",
		"namespace-controller": "namespaces", "certificate-controller": "certificatesigningrequests", "tripod-dns-controller": "services",
	} {
		peer.await(t, `grep '"username":"system:serviceaccount:kube-system:`+account+`"'`+auditLog, `"resource":"`+resource+`"`)
	}
	peer.expectFailure(t, "grep system:tripod:controllers"+auditLog+` | grep '"authorization.k8s.io/decision":"forbid"'`)
	peer.expectFailure(t, "journalctl -u controld | grep 'is forbidden: User'")

	const files = "/var/lib/controld/pki/"
	peer.expectFailure(t, "kubectl --kubeconfig /dev/null --server https://"+hosts.Addr(1)+":6443 --certificate-authority "+files+"ca.crt"+
		" --client-certificate "+files+"apiserver-kubelet-client.crt --client-key "+files+"apiserver-kubelet-client.key get secrets", "Forbidden")
}

func checkAdminRevocation(t *testing.T) {
	first, second, third := host(1), host(2), host(3)
	second.joinPeer(t)
	for _, h := range []host{first, second} {
		if out := h.run(t, "kubectl auth whoami", "tripod:admins"); strings.Contains(out, "system:masters") {
			t.Errorf("host %d: got %s, want an admin outside of system:masters", h, out)
		}
	}
	first.run(t, "cp /etc/controld/admin.kubeconfig /root/old")
	second.run(t, "controld kubeconfig -o /root/old; kubectl --kubeconfig /root/old get nodes")

	second.run(t, "controld kubeconfig revoke-admin; kubectl get nodes")
	first.await(t, "! cmp -s /root/old /etc/controld/admin.kubeconfig && kubectl get nodes")
	for _, h := range []host{first, second} {
		h.expectFailure(t, "kubectl --kubeconfig /root/old get --raw /api", "must be logged in")
		h.expectFailure(t, "controld kubeconfig --renew /root/old", "revoked")
	}

	// A peer that joins after a revocation, or is down during one, gets a valid kubeconfig too.
	third.joinPeer(t)
	third.run(t, "kubectl get nodes; cp /etc/controld/admin.kubeconfig /root/old; systemctl stop controld")
	first.run(t, "controld kubeconfig revoke-admin")
	third.run(t, "systemctl start controld")
	third.await(t, "kubectl get nodes")
	third.expectFailure(t, "kubectl --kubeconfig /root/old get --raw /api", "must be logged in")

	// The break-glass kubeconfig repairs an RBAC lockout.
	third.run(t, "kubectl delete clusterrolebinding tripod:admins --wait=false")
	third.await(t, "! kubectl get nodes", "Forbidden")
	third.run(t, "kubectl --kubeconfig /etc/controld/break-glass.kubeconfig create clusterrolebinding tripod:admins --clusterrole cluster-admin --group tripod:admins")
	third.await(t, "kubectl get nodes")
}
