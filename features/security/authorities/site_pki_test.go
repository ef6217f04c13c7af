package authorities

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
)

type documentChange = func(Observation) (*seal.Contents, error)

func newSettledPair(t *testing.T) *cluster {
	c := newCluster(t, "a", "b")
	c.now = c.now.Add(time.Hour) // certificates that openssl issues during the test are valid by then
	c.reconcilePeers("a", "b")
	return c
}

func (c *cluster) noError(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) applyChange(f documentChange) {
	c.t.Helper()
	c.noError(c.newRotator("b").Change(c.t.Context(), f))
	c.assertMutualTrust("before the leader has seen the change")
	c.reconcilePeers("a", "b")
}

func (c *cluster) expectRefusal(f documentChange, want string) {
	c.t.Helper()
	if err := c.newRotator("b").Change(c.t.Context(), f); !strings.Contains(fmt.Sprint(err), want) {
		c.t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func requesting(csr *[]byte) documentChange {
	return func(s Observation) (doc *seal.Contents, err error) {
		doc, *csr, err = CARequest(s, "", "")
		return doc, err
	}
}

func importing(certs []byte) documentChange {
	return func(s Observation) (*seal.Contents, error) { return SiteCertificateImport(s, certs) }
}

func changingNames(add, remove string) documentChange {
	return func(s Observation) (*seal.Contents, error) {
		return APINamesChange(s, strings.Fields(add), strings.Fields(remove))
	}
}

// expectGeneration checks the newest generation, and whether it has a site CA, a pending CSR or extra API names.
func (c *cluster) expectGeneration(number int, usesSitePKI bool) {
	c.t.Helper()
	g := c.decryptedDocument("a").Authorities[0]
	if uses := g.UnderSiteCA() || len(g.NextCAKey) > 0 || len(g.Bundle.APINames) > 0; g.Number != number || uses != usesSitePKI {
		c.t.Fatalf("got generation %d with site PKI %t, want %d with %t", g.Number, uses, number, usesSitePKI)
	}
}

// addJoinedAndRestoredPeers creates PKI directories in the way that join and restore do.
func (c *cluster) addJoinedAndRestoredPeers() {
	c.t.Helper()
	c.pkiDirByPeer["joined"], c.pkiDirByPeer["restored"] = pki.Dir(c.t.TempDir()), pki.Dir(c.t.TempDir())
	bundle, err := pki.ReadBundle(c.pkiDirByPeer["a"])
	c.noError(err)
	c.noError(bundle.Write(c.pkiDirByPeer["joined"]))
	_, err = c.pkiDirByPeer["restored"].Adopt(c.decryptedDocument("a").Authorities, c.now)
	c.noError(err)
	c.issueCertificates("joined")
	c.issueCertificates("restored")
}

func TestSiteCA_ImportRenewAndLeave(t *testing.T) {
	c, root := newSettledPair(t), testca.NewRoot(t)
	var csr []byte
	c.applyChange(requesting(&csr))
	c.expectGeneration(1, true)
	c.applyChange(CARequestCancellation)
	c.expectGeneration(1, false)
	c.expectRefusal(importing(root.Sign(csr, testca.Subordinate)), "no CSR is pending")

	c.applyChange(requesting(&csr))
	certs := root.Sign(csr, testca.Subordinate, "-days", "2")
	c.applyChange(requesting(&csr)) // the first CSR stays valid
	c.expectRefusal(importing(root.Sign(csr, "basicConstraints=CA:FALSE")), "not a CA")
	c.applyChange(importing(certs))
	c.applyChange(importing(certs))
	c.expectGeneration(2, true)

	csr, err := c.decryptedDocument("a").Authorities[0].RenewalRequest()
	c.noError(err)
	c.expectRefusal(importing(root.Sign(csr, testca.Subordinate, "-subj", "/CN=other-2")), "must keep the subject")
	c.applyChange(importing(root.Sign(csr, testca.Subordinate)))
	c.addJoinedAndRestoredPeers()
	for _, dir := range c.pkiDirByPeer {
		c.noError(verifyCertificate(dir.APIServer().Cert, testca.File(t, root.Chain), c.now.AddDate(0, 1, 0)))
	}

	c.expectRefusal(Rotation, "--self-signed")
	c.applyChange(SelfSignedRotation)
	c.expectGeneration(3, false)
}

func TestSiteCA_NoAutomaticRotation(t *testing.T) {
	c := newSettledPair(t)
	var csr []byte
	c.applyChange(requesting(&csr))
	c.applyChange(importing(testca.NewRoot(t).Sign(csr, testca.Subordinate)))
	c.now = c.now.AddDate(9, 0, 0)
	c.reconcilePeers("a", "b")
	c.expectGeneration(2, true)
}

func TestAPINames_SurviveRotationJoinAndRestore(t *testing.T) {
	c := newSettledPair(t)
	c.applyChange(changingNames("api.example.com old.example.com 192.0.2.50 192.0.2.51", ""))
	c.applyChange(Rotation)
	c.expectGeneration(2, true)
	c.applyChange(changingNames("", "old.example.com 192.0.2.51"))
	c.expectRefusal(changingNames("", "old.example.com"), "not an extra name")
	c.addJoinedAndRestoredPeers()
	for peerName, dir := range c.pkiDirByPeer {
		pair, err := tls.LoadX509KeyPair(dir.APIServer().Cert, dir.APIServer().Key)
		c.noError(err)
		for name, want := range map[string]bool{"api.example.com": true, "192.0.2.50": true, "old.example.com": false, "192.0.2.51": false} {
			if got := pair.Leaf.VerifyHostname(name) == nil; got != want {
				t.Errorf("peer %s has %s: got %t, want %t", peerName, name, got, want)
			}
		}
	}
}

func TestCARequest_KeepsTheSubjectUnderASiteCA(t *testing.T) {
	c := newSettledPair(t)
	var csr []byte
	c.applyChange(requesting(&csr))
	c.applyChange(importing(testca.NewRoot(t).Sign(csr, testca.Subordinate, "-subj", "/O=Example/CN=Cluster CA-2")))
	c.applyChange(requesting(&csr))
	got := testca.OpenSSL(t, "req", "-in", testca.File(t, csr), "-noout", "-subject", "-nameopt", "RFC2253")
	if want := "subject=CN=Cluster CA-3,O=Example\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAPINames_KeepsTheLastNameThatConstraintsPermit(t *testing.T) {
	c := newSettledPair(t)
	var csr []byte
	c.applyChange(changingNames("a.example.com b.example.com", ""))
	c.applyChange(requesting(&csr))
	c.applyChange(importing(testca.NewRoot(t).Sign(csr, testca.Subordinate+"\nnameConstraints=critical,permitted;DNS:example.com")))
	c.applyChange(changingNames("", "a.example.com"))
	c.expectRefusal(changingNames("", "b.example.com"), "needs an extra DNS name")
}
