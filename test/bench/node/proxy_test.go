//go:build cluster

package node

import (
	"context"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// kubeProxyStartScript runs kube-proxy with its defaults, but leaves the conntrack table size alone, which is global to this
// machine.
const kubeProxyStartScript = `
cd DIR
cat >proxy.kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://VIP:6443", certificate-authority: /var/lib/noded/ca.crt}}]
users: [{name: u, user: {tokenFile: DIR/proxy.token}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
END
systemd-run -q --unit bench-kube-proxy DIR/kube-proxy --kubeconfig DIR/proxy.kubeconfig --proxy-mode nftables --conntrack-max-per-core 0
`

const kubeProxyStopScript = `
systemctl stop bench-kube-proxy || :
systemctl reset-failed bench-kube-proxy || :
for f in ip ip6; do nft delete table $f kube-proxy || :; done
`

// startKubeProxy runs kube-proxy on the kubelet's host until the test ends, and returns its API user name.
func (r *benchFixture) startKubeProxy(t *testing.T, n node, fill *strings.Replacer) (user string) {
	t.Helper()
	ns := r.createNamespace(t)
	account, err := r.client.CoreV1().ServiceAccounts(ns).Create(t.Context(), &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "kube-proxy"}}, metav1.CreateOptions{})
	testbed.Must(t, err)
	bindings := r.client.RbacV1().ClusterRoleBindings()
	_, err = bindings.Create(t.Context(), &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: ns},
		RoleRef:    rbacv1.RoleRef{Kind: "ClusterRole", Name: "system:node-proxier"},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: ns, Name: account.Name}},
	}, metav1.CreateOptions{})
	testbed.Must(t, err)
	t.Cleanup(func() { testbed.Must(t, bindings.Delete(context.Background(), ns, metav1.DeleteOptions{})) })
	day := int64(24 * 3600)
	token, err := r.client.CoreV1().ServiceAccounts(ns).CreateToken(t.Context(), account.Name,
		&authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &day}}, metav1.CreateOptions{})
	testbed.Must(t, err)
	writeHostFile(t, n.host, kubeletInstallDir+"/proxy.token", "600", strings.NewReader(token.Status.Token))
	copyBinaryToHost(t, n.host, "kube-proxy")

	t.Cleanup(func() {
		logJournalTail(t, n, "bench-kube-proxy")
		bed.Host(n.host).Run(t, kubeProxyStopScript)
	})
	bed.Host(n.host).Run(t, fill.Replace(kubeProxyStartScript))
	eventually(t, "kube-proxy has written the rules of the API's Service", func() error {
		_, err := bed.Host(n.host).Try("nft list ruleset | grep -q 'chain service-.*default/kubernetes/tcp/https'")
		return err
	})
	return "system:serviceaccount:" + ns + ":" + account.Name
}
