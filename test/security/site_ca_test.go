//go:build cluster

package security

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/internal/testca"
)

const siteAPIName = "api.example.com"

// sitePKI is a root and an issuing CA, made with openssl.
type sitePKI struct {
	issuing  *testca.CA
	rootFile string
}

func newSitePKI(t *testing.T) sitePKI {
	root := testca.NewRoot(t)
	return sitePKI{issuing: root.NewIntermediate("basicConstraints=critical,CA:TRUE,pathlen:1"), rootFile: testca.File(t, root.Chain)}
}

// sign signs /root/ca.csr of host 1, and writes the certificate with its chain to /root/ca.p7b on the given host.
func (s sitePKI) sign(t *testing.T, to host, extensions string, flags ...string) {
	t.Helper()
	chain := s.issuing.Sign([]byte(host(1).run(t, "cat /root/ca.csr")), extensions, flags...)
	to.writeFile(t, "/root/ca.p7b", string(testca.OpenSSL(t, "crl2pkcs7", "-nocrl", "-certfile", testca.File(t, chain))))
}

// awaitStatus waits until curl, trusting only the site's root, gets the status from the peer under the given name.
func (s sitePKI) awaitStatus(t *testing.T, h host, name, path, want string, flags ...string) {
	t.Helper()
	command := append([]string{"curl", "-sS", "--max-time", "10", "--noproxy", "*", "--cacert", s.rootFile, "--capath", t.TempDir(), "-o", "/dev/null", "-w", "%{http_code}",
		"--connect-to", "::" + hosts.Addr(int(h)) + ":6443", "https://" + name + path}, flags...)
	poll.UntilNoError(t, time.Minute, "curl verifies "+name, func() error {
		if got, err := hosts.Run(t.Context(), command...); err != nil || strings.TrimSpace(got) != want {
			return fmt.Errorf("host %d: got %q, %v, want status %s", h, got, err, want)
		}
		return nil
	}, poll.Every(time.Second))
}

func (s sitePKI) awaitVerified(t *testing.T, name string, peers ...host) {
	t.Helper()
	for _, h := range peers {
		s.awaitStatus(t, h, name, "/livez", "200")
	}
}

func (s sitePKI) expectOtherCertificateRefused(t *testing.T) {
	t.Helper()
	chain, key := s.issuing.Issue("/O=system:masters/CN=admin", "extendedKeyUsage=clientAuth")
	s.awaitStatus(t, 1, siteAPIName, "/api/v1/namespaces", "401", "--cert", testca.File(t, chain), "--key", testca.File(t, key))
}

const podServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// startAPIClientPod starts a pod that keeps a copy of its first CA bundle in /tmp, like a program that never reloads it.
func startAPIClientPod(t *testing.T) {
	t.Helper()
	host(1).await(t, "kubectl get serviceaccount default")
	host(1).run(t, "kubectl run client --image tripod.local/client:1 -- sleep 86400")
	host(1).await(t, "kubectl exec client -- cp "+podServiceAccountDir+"/ca.crt /tmp/ca.crt")
}

func awaitPodReachesAPI(t *testing.T, caDir string) {
	t.Helper()
	host(1).await(t, `kubectl exec client -- sh -c 'curl -fsS --max-time 10 --cacert `+caDir+`/ca.crt -H "Authorization: Bearer $(cat `+podServiceAccountDir+`/token)" https://$KUBERNETES_SERVICE_HOST/api'`, "APIVersions")
}

func TestSiteCA_AtInit(t *testing.T) {
	bootHosts(t, 3)
	site, first, second, worker := newSitePKI(t), host(1), host(2), host(3)
	first.run(t, "controld init --ca-csr /root/ca.csr --ca-subject '/O=Example/CN=Cluster CA'")
	const initCommand = "controld init --ca-cert /root/ca.p7b --recovery-key-file /root/recovery.key --api-name " + siteAPIName
	site.sign(t, first, "basicConstraints=CA:FALSE")
	first.expectFailure(t, initCommand, "CA:TRUE")
	site.sign(t, first, testca.Subordinate)
	first.run(t, initCommand)
	first.run(t, initCommand, "Nothing was changed")
	first.run(t, "test ! -e /var/lib/controld/pending-ca.key")
	second.joinPeer(t)
	worker.joinNode(t)
	site.awaitVerified(t, siteAPIName, first, second)
	site.awaitVerified(t, hosts.Addr(1), first)
	site.expectOtherCertificateRefused(t)
	startAPIClientPod(t)
	awaitPodReachesAPI(t, podServiceAccountDir)

	first.expectFailure(t, "controld certificates names add "+hosts.Addr(3), "belongs to the node")
	first.run(t, "echo '"+hosts.Addr(2)+" "+siteAPIName+"' >>/etc/hosts; controld kubeconfig -o /root/named --server "+siteAPIName)
	first.run(t, "kubectl --kubeconfig /root/named cluster-info", "https://"+siteAPIName+":6443")

	first.run(t, "controld snapshot save /root/snapshot.db")
	second.run(t, "controld reset --yes")
	first.run(t, "controld reset --yes")
	first.run(t, "controld snapshot restore --recovery-key /root/recovery.key --yes /root/snapshot.db")
	site.awaitVerified(t, siteAPIName, first)
}

func TestSiteCA_ByRotation(t *testing.T) {
	bootHosts(t, 2)
	site, first, second := newSitePKI(t), host(1), host(2)
	first.run(t, "controld init")
	second.joinPeer(t)
	second.joinNode(t)
	startAPIClientPod(t)
	const showInvocation = "systemctl show -p InvocationID controld"
	invocation := first.run(t, showInvocation)

	first.run(t, "controld certificates names add 192.0.2.50", "192.0.2.50")
	first.run(t, "controld certificates csr -o /root/ca.csr")
	site.sign(t, second, testca.Subordinate, "-days", "30")
	second.run(t, "controld certificates import /root/ca.p7b", "CA generation 2")
	first.run(t, "controld certificates names add "+siteAPIName)
	site.awaitVerified(t, siteAPIName, first, second)
	site.expectOtherCertificateRefused(t)
	awaitPodReachesAPI(t, "/tmp")
	first.expectFailure(t, "controld certificates rotate", "--self-signed")

	const warning = "of the site's chain expires"
	first.expectFailure(t, "controld status", warning)
	first.run(t, "controld certificates csr --renew -o /root/ca.csr")
	site.sign(t, first, testca.Subordinate)
	first.run(t, "controld certificates import /root/ca.p7b", "CA generation 2")
	if status := first.run(t, "controld status || true", hosts.Host(1)); strings.Contains(status, warning) {
		t.Errorf("after the renewal: got\n%s\nwant no expiry warning", status)
	}

	second.run(t, "systemctl restart noded")
	first.await(t, "controld certificates retire --yes")
	site.awaitVerified(t, siteAPIName, first, second)
	site.awaitVerified(t, "192.0.2.50", first, second)
	awaitPodReachesAPI(t, podServiceAccountDir)
	first.run(t, showInvocation, invocation)
}
