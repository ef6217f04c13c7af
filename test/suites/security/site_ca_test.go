//go:build cluster

package security

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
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
func (s sitePKI) sign(t *testing.T, to testbed.Host, extensions string, flags ...string) {
	t.Helper()
	chain := s.issuing.Sign([]byte(bed.Host(1).Run(t, "cat /root/ca.csr")), extensions, flags...)
	to.WriteFile(t, "/root/ca.p7b", string(testca.OpenSSL(t, "crl2pkcs7", "-nocrl", "-certfile", testca.File(t, chain))))
}

// awaitStatus waits until curl, trusting only the site's root, gets the status from the peer under the given name.
func (s sitePKI) awaitStatus(t *testing.T, h testbed.Host, name, path, want string, flags ...string) {
	t.Helper()
	command := append([]string{"curl", "-sS", "--max-time", "10", "--noproxy", "*", "--cacert", s.rootFile, "--capath", t.TempDir(), "-o", "/dev/null", "-w", "%{http_code}",
		"--connect-to", "::" + h.Addr() + ":6443", "https://" + name + path}, flags...)
	poll.UntilNoError(t, time.Minute, "curl verifies "+name, func() error {
		if got, err := bed.Fleet.Run(t.Context(), command...); err != nil || strings.TrimSpace(got) != want {
			return fmt.Errorf("%s: got %q, %v, want status %s", h, got, err, want)
		}
		return nil
	}, poll.Every(time.Second))
}

func (s sitePKI) awaitVerified(t *testing.T, name string, peers ...testbed.Host) {
	t.Helper()
	for _, h := range peers {
		s.awaitStatus(t, h, name, "/livez", "200")
	}
}

func (s sitePKI) expectOtherCertificateRefused(t *testing.T) {
	t.Helper()
	chain, key := s.issuing.Issue("/O=system:masters/CN=admin", "extendedKeyUsage=clientAuth")
	s.awaitStatus(t, bed.Host(1), siteAPIName, "/api/v1/namespaces", "401", "--cert", testca.File(t, chain), "--key", testca.File(t, key))
}

const podServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// startAPIClientPod starts a pod that keeps a copy of its first CA bundle in /tmp, like a program that never reloads it.
func startAPIClientPod(t *testing.T) {
	t.Helper()
	bed.Host(1).Await(t, "kubectl get serviceaccount default")
	bed.Host(1).Run(t, "kubectl run client --image tripod.local/client:1 -- sleep 86400")
	bed.Host(1).Await(t, "kubectl exec client -- cp "+podServiceAccountDir+"/ca.crt /tmp/ca.crt")
}

func awaitPodReachesAPI(t *testing.T, caDir string) {
	t.Helper()
	bed.Host(1).Await(t, `kubectl exec client -- sh -c 'curl -fsS --max-time 10 --cacert `+caDir+`/ca.crt -H "Authorization: Bearer $(cat `+podServiceAccountDir+`/token)" https://$KUBERNETES_SERVICE_HOST/api'`, "APIVersions")
}

func TestSiteCA_AtInit(t *testing.T) {
	bootHosts(t, 3)
	site, first, second, worker := newSitePKI(t), bed.Host(1), bed.Host(2), bed.Host(3)
	first.Run(t, "controld init --ca-csr /root/ca.csr --ca-subject '/O=Example/CN=Cluster CA'")
	const initCommand = "controld init --ca-cert /root/ca.p7b --recovery-key-file /root/recovery.key --api-name " + siteAPIName
	site.sign(t, first, "basicConstraints=CA:FALSE")
	first.ExpectFailure(t, initCommand, "CA:TRUE")
	site.sign(t, first, testca.Subordinate)
	first.Run(t, initCommand)
	first.Run(t, initCommand, "Nothing was changed")
	first.Run(t, "test ! -e /var/lib/controld/pending-ca.key")
	second.JoinPeer(t, bed.Host(1))
	addNode(t, worker)
	site.awaitVerified(t, siteAPIName, first, second)
	site.awaitVerified(t, bed.Host(1).Addr(), first)
	site.expectOtherCertificateRefused(t)
	startAPIClientPod(t)
	awaitPodReachesAPI(t, podServiceAccountDir)

	first.ExpectFailure(t, "controld certificates names add "+bed.Host(3).Addr(), "belongs to the node")
	first.Run(t, "echo '"+bed.Host(2).Addr()+" "+siteAPIName+"' >>/etc/hosts; controld kubeconfig -o /root/named --server "+siteAPIName)
	first.Run(t, "kubectl --kubeconfig /root/named cluster-info", "https://"+siteAPIName+":6443")

	first.Run(t, "controld snapshot save /root/snapshot.db")
	second.Run(t, "controld reset --yes")
	first.Run(t, "controld reset --yes")
	first.Run(t, "controld snapshot restore --recovery-key /root/recovery.key --yes /root/snapshot.db")
	site.awaitVerified(t, siteAPIName, first)
}

func TestSiteCA_ByRotation(t *testing.T) {
	bootHosts(t, 2)
	site, first, second := newSitePKI(t), bed.Host(1), bed.Host(2)
	first.Run(t, "controld init")
	second.JoinPeer(t, bed.Host(1))
	addNode(t, second)
	startAPIClientPod(t)
	const showInvocation = "systemctl show -p InvocationID controld"
	invocation := first.Run(t, showInvocation)

	first.Run(t, "controld certificates names add 192.0.2.50", "192.0.2.50")
	first.Run(t, "controld certificates csr -o /root/ca.csr")
	site.sign(t, second, testca.Subordinate, "-days", "30")
	second.Run(t, "controld certificates import /root/ca.p7b", "CA generation 2")
	first.Run(t, "controld certificates names add "+siteAPIName)
	site.awaitVerified(t, siteAPIName, first, second)
	site.expectOtherCertificateRefused(t)
	awaitPodReachesAPI(t, "/tmp")
	first.ExpectFailure(t, "controld certificates rotate", "--self-signed")

	const warning = "of the site's chain expires"
	first.ExpectFailure(t, "controld status", warning)
	first.Run(t, "controld certificates csr --renew -o /root/ca.csr")
	site.sign(t, first, testca.Subordinate)
	first.Run(t, "controld certificates import /root/ca.p7b", "CA generation 2")
	if status := first.Run(t, "controld status 2>&1 || true", bed.Host(1).Name()); strings.Contains(status, warning) {
		t.Errorf("after the renewal: got\n%s\nwant no expiry warning", status)
	}

	second.Run(t, "systemctl restart noded")
	first.Await(t, "controld certificates retire --yes")
	site.awaitVerified(t, siteAPIName, first, second)
	site.awaitVerified(t, "192.0.2.50", first, second)
	awaitPodReachesAPI(t, podServiceAccountDir)
	first.Run(t, showInvocation, invocation)
}
