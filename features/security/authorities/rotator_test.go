package authorities

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

// cluster simulates peers that share one store, as if replication were instant.
type cluster struct {
	t                *testing.T
	store            *store.Store
	proposer         store.Proposer
	now              time.Time
	leader           string
	members          map[string]string
	pkiDirByPeer     map[string]pki.Dir
	encryptionConfig []byte // the encryption configuration
}

func newCluster(t *testing.T, names ...string) *cluster {
	c := &cluster{t: t, store: store.New(store.Options{}), now: time.Now(), leader: names[0], members: map[string]string{}, pkiDirByPeer: map[string]pki.Dir{}}
	c.proposer = store.NewLocal(c.store)
	b, err := pki.NewBundle(c.now)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range names {
		c.members[n], c.pkiDirByPeer[n] = n, pki.Dir(filepath.Join(t.TempDir(), n))
		if err := b.Write(c.pkiDirByPeer[n]); err != nil {
			t.Fatal(err)
		}
		c.issueCertificates(n)
	}
	return c
}

func (c *cluster) issueCertificates(name string) {
	c.t.Helper()
	if _, err := pki.EnsureHost(c.pkiDirByPeer[name], pki.Host{Name: name, ID: name, ServiceIP: net.IPv4(10, 96, 0, 1)}, c.now); err != nil {
		c.t.Fatal(err)
	}
}

// newRotator returns a new CARotator for the named peer, as after a restart.
func (c *cluster) newRotator(name string) *CARotator {
	return New(Config{
		Store: c.store, Proposer: c.proposer, Dir: c.pkiDirByPeer[name], Peer: name, Name: name, Cluster: peer.DefaultCluster(),
		Encryption: func() []byte { return c.encryptionConfig }, Leading: func() bool { return c.leader == name }, Members: func() map[string]string { return c.members },
		Adopted: func() error { c.issueCertificates(name); return nil },
		Log:     slog.New(slog.DiscardHandler), Now: func() time.Time { return c.now },
	})
}

func (c *cluster) reconcilePeers(names ...string) {
	c.t.Helper()
	for _, n := range names {
		if err := c.newRotator(n).Settle(c.t.Context(), false); err != nil {
			c.t.Fatal(err)
		}
	}
}

// decryptedDocument returns the sealed document as the named peer decrypts it.
func (c *cluster) decryptedDocument(name string) *seal.Contents {
	c.t.Helper()
	d, err := c.newRotator(name).Document()
	if err != nil || d == nil {
		c.t.Fatalf("got %v, %v, want a document", d, err)
	}
	return d
}

// assertMutualTrust checks that every peer accepts the certificates of every other peer.
func (c *cluster) assertMutualTrust(when string) {
	c.t.Helper()
	for a, server := range c.pkiDirByPeer {
		for b, client := range c.pkiDirByPeer {
			for _, f := range []struct{ cert, ca string }{{server.Peer().Cert, client.PeerCACert()}, {server.APIServer().Cert, client.CACert()}} {
				if err := verifyCertificate(f.cert, f.ca, c.now); err != nil {
					c.t.Fatalf("%s: %s refuses %s: %v", when, b, a, err)
				}
			}
		}
	}
}

func verifyCertificate(certFile, caFile string, now time.Time) error {
	chain, err := os.ReadFile(certFile)
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return err
	}
	cs, err := pki.ParseCerts(chain)
	if err != nil {
		return err
	}
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for _, x := range cs[1:] {
		intermediates.AddCert(x)
	}
	_, err = cs[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err
}

// After each step the acting peer loses its in-memory state, a random peer continues, and the leader may change. All
// peers must trust each other throughout.
func TestRotation_CrashAfterEveryStep(t *testing.T) {
	for seed := range uint64(3) {
		names := []string{"a", "b", "c"}
		c := newCluster(t, names...)
		c.reconcilePeers("a", "b", "c", "a")
		c.now = c.now.Add(pki.AuthorityLifetime / 100 * 81) // the CAs are now due for rotation
		for _, n := range names {
			c.issueCertificates(n)
		}
		r := rand.New(rand.NewPCG(seed, 0))
		idle := map[string]bool{}
		for steps := 0; len(idle) < len(names); steps++ {
			if steps > 100 {
				t.Fatalf("seed %d: the rotation did not finish within 100 steps", seed)
			}
			if r.IntN(3) == 0 {
				c.leader = names[r.IntN(len(names))]
				clear(idle)
			}
			n := names[r.IntN(len(names))]
			c.issueCertificates(n) // as a peer does at startup
			done, err := c.newRotator(n).reconcileStep(t.Context(), false)
			if err != nil {
				t.Fatal(err)
			}
			if done {
				idle[n] = true
			} else {
				clear(idle)
			}
			c.assertMutualTrust(fmt.Sprintf("seed %d, step %d of %s", seed, steps, n))
		}
		for _, n := range names {
			if g, err := c.pkiDirByPeer[n].Generations(); err != nil || len(g) != 2 || g[0].Number != 2 {
				t.Errorf("seed %d: %s: got %d generations, %v, want 2", seed, n, len(g), err)
			}
			certs, err := c.pkiDirByPeer[n].Certificates()
			if err != nil || len(certs) != 6 {
				t.Fatal(certs, err)
			}
			for _, x := range certs {
				if x.Generation != 2 {
					t.Errorf("seed %d: certificate %s of %s: got generation %d, want 2", seed, x.Name, n, x.Generation)
				}
			}
		}
	}
}

// An operator or a script may repeat the command.
func TestRotation_RepeatedRequest(t *testing.T) {
	c := newCluster(t, "a")
	c.reconcilePeers("a")
	for i, step := range []struct {
		after  time.Duration
		change func(Observation) (*seal.Contents, error)
		want   int // the generation that issues
	}{{0, Rotation, 2}, {time.Minute, Rotation, 2}, {time.Hour, Rotation, 3}, {0, Retirement, 3}, {0, Rotation, 4}} {
		c.now = c.now.Add(step.after)
		c.issueCertificates("a")
		c.reconcilePeers("a")
		if err := c.newRotator("a").Change(t.Context(), step.change); err != nil {
			t.Fatal(err)
		}
		if got := c.decryptedDocument("a").Authorities[0].Number; got != step.want {
			t.Errorf("step %d: generation %d issues, want %d", i, got, step.want)
		}
		c.reconcilePeers("a")
	}
}

func TestRotation_OfflinePeerCatchesUp(t *testing.T) {
	c := newCluster(t, "a", "b", "c")
	c.reconcilePeers("a", "b", "c", "a")
	if err := c.newRotator("a").Change(t.Context(), Rotation); err != nil {
		t.Fatal(err)
	}
	c.reconcilePeers("b")
	c.assertMutualTrust("c is down")
	if _, err := c.newRotator("a").Reports(); err != nil {
		t.Fatal(err)
	}
	err := c.newRotator("b").Change(t.Context(), Retirement)
	if err == nil || !strings.Contains(err.Error(), "peer c") || strings.Contains(err.Error(), "peer a") {
		t.Errorf("got %v, want only peer c to block the retirement", err)
	}
	c.reconcilePeers("c")
	c.assertMutualTrust("c is back")
	if err := c.newRotator("b").Change(t.Context(), Retirement); err != nil {
		t.Fatal(err)
	}
	c.reconcilePeers("a", "c")
	c.assertMutualTrust("the first generation is retired")
	if d := c.decryptedDocument("c"); len(d.Authorities) != 1 || d.Authorities[0].Number != 2 {
		t.Errorf("got %d generations, want only generation 2", len(d.Authorities))
	}
}

// CAs are retired automatically once their certificates have expired. Their token keys are not, because legacy
// ServiceAccount tokens never expire and may have been copied out of the cluster.
func TestTokenKeys_RetiredOnlyManually(t *testing.T) {
	c := newCluster(t, "a")
	c.reconcilePeers("a")
	first, err := os.ReadFile(c.pkiDirByPeer["a"].SAPub())
	if err != nil {
		t.Fatal(err)
	}
	rotate := func() {
		t.Helper()
		if err := c.newRotator("a").Change(t.Context(), Rotation); err != nil {
			t.Fatal(err)
		}
		c.reconcilePeers("a")
	}
	trusted := func() bool {
		t.Helper()
		keys, err := os.ReadFile(c.pkiDirByPeer["a"].SAPub())
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Contains(keys, first)
	}
	rotate()
	c.now = c.now.Add(oldCARetention + time.Hour)
	c.issueCertificates("a")
	if err := c.newRotator("a").Settle(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if d := c.decryptedDocument("a"); len(d.Authorities) != 1 || !trusted() {
		t.Fatalf("got %d generations and first token key trusted=%t, want 1 and true", len(d.Authorities), trusted())
	}
	rotate()
	if !trusted() {
		t.Error("the rotation invalidated tokens signed by the first key")
	}
	if err := c.newRotator("a").Change(t.Context(), Retirement); err != nil {
		t.Fatal(err)
	}
	c.reconcilePeers("a")
	if trusted() {
		t.Error("the first token key is still trusted after a manual retirement")
	}
}

// Pods hold tokens signed by the old key for up to an hour after the new key starts signing, until their node refreshes
// them.
func TestRetirement_PodTokensStayValid(t *testing.T) {
	c := newCluster(t, "a", "b")
	c.reconcilePeers("a", "b", "a")
	old, err := os.ReadFile(c.pkiDirByPeer["a"].SAPub())
	if err != nil {
		t.Fatal(err)
	}
	if err := c.newRotator("a").Change(t.Context(), Rotation); err != nil {
		t.Fatal(err)
	}
	c.reconcilePeers("b")
	advance := func(d time.Duration) {
		t.Helper()
		c.now = c.now.Add(d)
		for _, n := range []string{"a", "b"} {
			c.issueCertificates(n)
			if err := c.newRotator(n).Settle(t.Context(), true); err != nil {
				t.Fatal(err)
			}
		}
	}
	trusted := func(want bool, when string) {
		t.Helper()
		for n, d := range c.pkiDirByPeer {
			if keys, err := os.ReadFile(d.SAPub()); err != nil || bytes.Contains(keys, old) != want {
				t.Errorf("%s: %s trusts the old token key: %t, %v", when, n, !want, err)
			}
		}
	}
	advance(time.Hour)
	if err := c.newRotator("b").Change(t.Context(), Retirement); err != nil {
		t.Fatal(err)
	}
	advance(0)
	if d := c.decryptedDocument("a"); len(d.Authorities) != 1 {
		t.Errorf("got %d generations, want 1", len(d.Authorities))
	}
	trusted(true, "just retired")
	advance(50 * time.Minute)
	trusted(true, "when the last pod gets a new token")
	advance(time.Hour)
	trusted(false, "when all have one")
}

func TestRotation_BlockedByPeerWithoutReport(t *testing.T) {
	c := newCluster(t, "a", "b")
	c.reconcilePeers("a") // b reports nothing
	if err := c.newRotator("a").Change(t.Context(), Rotation); err == nil || !strings.Contains(err.Error(), "have not reported their certificates: b: ") {
		t.Fatalf("got %v, want an error that names peer b", err)
	}
}

// The restored snapshot predates a rotation.
func TestRestore_KeepsNewerCAs(t *testing.T) {
	c := newCluster(t, "a", "b")
	c.reconcilePeers("a", "b", "a")
	var snapshot bytes.Buffer
	sn := c.store.Snapshot()
	if _, err := sn.WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	sn.Close()
	if err := c.newRotator("a").Change(t.Context(), Rotation); err != nil {
		t.Fatal(err)
	}
	c.reconcilePeers("b")
	if err := c.store.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	if d := c.decryptedDocument("a"); len(d.Authorities) != 1 {
		t.Fatal("the snapshot does not predate the rotation")
	}
	c.reconcilePeers("b", "a")
	c.assertMutualTrust("after the restore")
	if d := c.decryptedDocument("a"); len(d.Authorities) != 2 || d.Authorities[0].Number != 2 {
		t.Errorf("got %d generations, want 2", len(d.Authorities))
	}
}

func TestForeignDocument_ReplacedAndPreserved(t *testing.T) {
	other := newCluster(t, "x")
	other.reconcilePeers("x")
	kv, err := other.newRotator("x").readStoreKey(seal.Key)
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, "a", "b")
	if _, err := c.proposer.Propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: kv.Value}}); err != nil {
		t.Fatal(err)
	}
	if err := c.newRotator("b").Settle(t.Context(), false); !errors.Is(err, seal.ErrNoKey) {
		t.Errorf("a follower with the document of another cluster: got %v, want %v", err, seal.ErrNoKey)
	}
	c.reconcilePeers("a", "b")
	if d := c.decryptedDocument("b"); len(d.Authorities) != 1 {
		t.Error("this cluster did not write its own document")
	}
	if kept, err := c.newRotator("a").readStoreKey(sealedDocumentBackupKey); err != nil || kept == nil || !bytes.Equal(kept.Value, kv.Value) {
		t.Errorf("the other cluster's document was not preserved: %v", err)
	}
}

func TestSetRecovery_ReplacesPreviousKey(t *testing.T) {
	c := newCluster(t, "a")
	c.encryptionConfig = []byte("encryption")
	var opens []bool
	var secrets []string
	for range 2 {
		secret, public, err := seal.NewRecoveryKey()
		if err != nil {
			t.Fatal(err)
		}
		secrets = append(secrets, secret)
		if err := c.newRotator("a").SetRecovery(t.Context(), seal.RecoveryRecipient{Public: public}); err != nil {
			t.Fatal(err)
		}
	}
	kv, err := c.newRotator("a").readStoreKey(seal.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range secrets {
		id, err := seal.ParseRecoveryKey(s)
		if err != nil {
			t.Fatal(err)
		}
		d, err := seal.Open(kv.Value, id)
		opens = append(opens, err == nil && string(d.Encryption) == "encryption")
	}
	if opens[0] || !opens[1] {
		t.Errorf("whether the first and the second key decrypt: got %v, want [false true]", opens)
	}
}

// `controld init` sets the recovery key as soon as the API is ready, possibly before the document exists.
func TestChange_WaitsForDocument(t *testing.T) {
	c := newCluster(t, "a", "b")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	changed := make(chan error, 1)
	go func() { changed <- c.newRotator("b").SetRecovery(ctx, seal.RecoveryRecipient{Public: "age1nobody"}) }()
	c.reconcilePeers("a")
	if err := <-changed; err == nil || !strings.Contains(err.Error(), "age1nobody") {
		t.Errorf("got %v, want an error about the invalid key", err)
	}
}

// A node that was down during the rotation has only certificates of the old CA.
func TestRetirement_BlockedByNode(t *testing.T) {
	c := newCluster(t, "a")
	c.reconcilePeers("a")
	k := c.newRotator("a")
	nodes, down := map[int][]string{1: {"node n"}}, error(nil)
	k.Nodes = func(context.Context) (map[int][]string, error) { return nodes, down }
	if err := k.Change(t.Context(), Rotation); err != nil {
		t.Fatal(err)
	}
	c.now = c.now.Add(oldCARetention + day)
	c.issueCertificates("a")
	if err := k.Settle(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if err := k.Change(t.Context(), Retirement); err == nil || !strings.Contains(err.Error(), "node n") || len(c.decryptedDocument("a").Authorities) != 2 {
		t.Errorf("got %v, want node n to block the retirement", err)
	}
	nodes, down = nil, errors.New("the API does not answer")
	if err := k.Settle(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if err := k.Change(t.Context(), Retirement); !errors.Is(err, down) || len(c.decryptedDocument("a").Authorities) != 2 {
		t.Errorf("got %v, want the retirement to fail while nodes cannot be listed", err)
	}
	down = nil
	if err := k.Settle(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if n := len(c.decryptedDocument("a").Authorities); n != 1 {
		t.Errorf("got %d generations after the old certificates expired, want 1", n)
	}
}

// A write by a non-member would never be acknowledged.
func TestReport_NonMemberWritesNothing(t *testing.T) {
	c := newCluster(t, "a", "b")
	c.reconcilePeers("a")
	delete(c.members, "b")
	before := c.store.Revision()
	c.reconcilePeers("b")
	if r := c.store.Revision(); r != before {
		t.Errorf("the store went from revision %d to %d", before, r)
	}
}
