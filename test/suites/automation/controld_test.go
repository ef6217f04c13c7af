//go:build cluster

package automation

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// checkExit returns an error unless a script ends with one of the exit codes, and its output matches the pattern.
func checkExit(t *testing.T, h testbed.Host, script, pattern string, codes ...int) error {
	result, _ := h.Exec(t.Context(), nil, "exec 2>&1\n"+script) // The exit code reports every error.
	if !slices.Contains(codes, result.ExitCode) || !regexp.MustCompile("(?s)"+pattern).MatchString(result.Stdout) {
		return fmt.Errorf("%s: %s\ngot the exit code %d and\n%s\nwant one of %v and %q", h, script, result.ExitCode, result.Output(), codes, pattern)
	}
	return nil
}

func expectExit(t *testing.T, h testbed.Host, script, pattern string, code int) {
	t.Helper()
	testbed.Must(t, checkExit(t, h, script, pattern, code))
}

func awaitExit(t *testing.T, h testbed.Host, script, pattern string, codes ...int) {
	t.Helper()
	testbed.Await(t, script, func() error { return checkExit(t, h, script, pattern, codes...) })
}

// joinCommand joins a peer with the playbook's pre-shared token, which an earlier step has revoked.
func joinCommand(t *testing.T) string {
	t.Helper()
	token := "tripod1.peer." + readSecret(t, "peer-id") + "." + readSecret(t, "peer")
	return "echo " + testbed.Quote(token) + " | controld join --token-file - " + first.Addr()
}

// localKubectl uses the API server of the host that runs it.
const localKubectl = "kubectl --server https://$ADDRESS:6443 "

func testRepeatsWithOtherSettings(t *testing.T) {
	expectExit(t, first, "controld init --vip $NET.9", "virtual IP is "+bed.Fleet.VIP()+", not", 1)
	expectExit(t, first, "controld init --load-balancer-addresses $NET.200", "already has the addresses", 1)
	expectExit(t, second, "controld init", "not created on this host", 1)
	second.Run(t, "controld init --vip $NET.10 -o json", `"changed": false`)
	expectExit(t, second, joinCommand(t)+" --name other", "name is "+second.Name()+", not other", 1)
	expectExit(t, second, joinCommand(t)+" --name other --dry-run", "name is "+second.Name()+", not other", 1)
	second.Run(t, "systemctl show -p NeedDaemonReload controld", "=no")
	second.Run(t, "controld preflight -o json", `"ok": true`)
	expectExit(t, second, "controld member list; controld status | grep note:", fmt.Sprintf("%s .*%s .*note: 2 voting peers", first, second), 0)
}

const webhookManifest = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: web}
webhooks:
- name: web.tripod.test
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: default, name: web, port: 8080}}
  rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [resourcequotas]}]
`

// controld must ignore the site's proxy for addresses inside the cluster.
func testSiteProxy(t *testing.T) {
	first.Run(t, `kubectl run web --image=tripod.local/web:1 --overrides='{"spec":{"nodeName":"`+worker.Name()+`"}}'
		kubectl expose pod web --port=8080
		kubectl wait --for=condition=Ready pod/web --timeout=3m
		systemctl set-environment HTTP_PROXY=http://127.0.0.1:9 HTTPS_PROXY=http://127.0.0.1:9 NO_PROXY=localhost
		systemctl restart controld`)
	first.Await(t, localKubectl+"logs web")
	first.Await(t, localKubectl+"get --raw /api/v1/namespaces/default/services/web:8080/proxy/", "host=web")
	first.Await(t, localKubectl+"top node "+worker.Name(), worker.Name())
	_, err := first.Exec(t.Context(), strings.NewReader(webhookManifest), localKubectl+"create -f -")
	testbed.Must(t, err)
	// The pod speaks no TLS, so this error shows that the webhook call has reached it.
	awaitExit(t, first, localKubectl+"create quota test --dry-run=server", "HTTP response to HTTPS client", 1)
}

func testJoinedPeerAssignsAddresses(t *testing.T) {
	first.Await(t, "controld member list | grep '^"+second.Name()+" .* leader' || { controld member step-down; false; }")
	first.Await(t, localKubectl+"create service loadbalancer first --tcp=80")
	first.Await(t, localKubectl+"get service first", bed.Fleet.Net+".100")
	for _, peer := range []testbed.Host{first, second} {
		peer.Run(t, "controld why service first", "not waiting for anything")
	}
}

// The status must also name an unreachable node on the host of a peer.
func testUnreachableNodes(t *testing.T) {
	const rule = "INPUT -i eth0 -p tcp --dport 10250 -j DROP"
	first.Run(t, "iptables -I "+rule)
	worker.Run(t, "iptables -I "+rule)
	awaitExit(t, first, "controld status", fmt.Sprintf("no peer can reach node %s .*no peer can reach node %s .%s:10250", first, worker, worker.Addr()), 2)
	awaitExit(t, first, "noded status", "cannot connect to this node", 1)
	first.Run(t, "iptables -D "+rule)
	worker.Run(t, "iptables -D "+rule)
	first.Await(t, "controld status")
}

func testChangedAddressAndClone(t *testing.T) {
	second.Run(t, "systemctl stop controld; ip address del $NET.12/24 dev eth0; ip address add $NET.22/24 dev eth0; systemctl start controld")
	expectExit(t, second, "controld preflight", "no longer has "+second.Addr(), 1)
	awaitExit(t, second, "controld status", "no longer has its address "+second.Addr(), 2, 3)
	second.Run(t, "systemctl stop controld; systemd-id128 new >/etc/machine-id; systemctl restart systemd-journald")
	expectExit(t, second, "systemctl start controld", "", 1)
	expectExit(t, second, "controld preflight", "appears to be a clone", 1)
	second.Run(t, "systemctl stop controld; ip address del $NET.22/24 dev eth0; ip address add $NET.12/24 dev eth0")
	expectExit(t, second, "controld preflight", "appears to be a clone", 1)
	second.Run(t, "rm /var/lib/controld/machine-id")
	second.Run(t, joinCommand(t)+" -o json", `"changed": true`)
}

func testRemovedPeer(t *testing.T) {
	first.Await(t, "controld member remove "+second.Name(), "is removed")
	awaitExit(t, second, "controld status", "", 4)
	expectExit(t, second, joinCommand(t), "join --reset.*was removed from the cluster", 1)
	expectExit(t, first, "controld member remove "+first.Name(), "only voting peer", 1)
}

func testRevokedTokenAndOverlap(t *testing.T) {
	second.Run(t, "controld reset --yes; ip address add 10.96.0.77/24 dev eth0")
	expectExit(t, second, joinCommand(t), "does not know the token", 1)
	token := first.Run(t, "controld token --role peer -o token")
	second.Run(t, "echo "+testbed.Quote(token)+" | controld preflight -", "overlaps 10.96.0.77/24")
	expectExit(t, second, "controld init --advertise $ADDRESS", "overlaps 10.96.0.77/24", 1)
	second.Run(t, "test ! -e /var/lib/controld/pki; ip address del 10.96.0.77/24 dev eth0")
}

// The restore must accept the recovery key that the playbook has fetched, and keep the load balancer range.
func testRestoreOnAnotherHost(t *testing.T) {
	snapshot, err := first.Exec(t.Context(), nil, "controld snapshot save /root/snapshot.db >/dev/null; cat /root/snapshot.db")
	testbed.Must(t, err)
	second.WriteFile(t, "/root/snapshot.db", snapshot.Stdout)
	first.Kill(t)
	second.CopyFile(t, filepath.Join(bed.State, "secrets", "recovery.key"), "/root/recovery.key")
	second.Run(t, "chmod 600 /root/recovery.key")
	second.Run(t, "controld snapshot restore --yes --name "+first.Name()+" --recovery-key /root/recovery.key /root/snapshot.db")
	second.Await(t, "kubectl create service loadbalancer second --tcp=80")
	second.Await(t, "kubectl get service second", bed.Fleet.Net+".101")
}
