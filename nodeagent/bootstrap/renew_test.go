package bootstrap

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/internal/pki"
)

const day = 24 * time.Hour

// clockSkewFixture is a node and a signer with separate clocks. It runs in a synctest bubble, whose time counts as the true
// time.
type clockSkewFixture struct {
	mu                       sync.Mutex
	nodeOffset, signerOffset time.Duration // how far the node's and the signer's clocks are ahead
	signErr                  error
	ca                       *pki.Authority
	client                   *fake.Clientset
	requestCount             int
	m                        *Manager
}

func (c *clockSkewFixture) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *clockSkewFixture) requests() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requestCount
}

func (c *clockSkewFixture) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.nodeOffset)
}

// newClockSkewFixture creates a Manager with a client certificate of the given age or, if serving is true, with a serving
// certificate that is not issued yet.
func newClockSkewFixture(t *testing.T, serving bool, age time.Duration) *clockSkewFixture {
	t.Helper()
	c := &clockSkewFixture{client: fake.NewClientset()}
	var err error
	if c.ca, err = pki.NewAuthority("tripod-ca", time.Now().Add(-age)); err != nil {
		t.Fatal(err)
	}
	c.client.PrependReactor("create", "certificatesigningrequests", func(a clienttesting.Action) (bool, runtime.Object, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.requestCount++
		if c.signErr != nil {
			return true, nil, c.signErr
		}
		csr := a.(clienttesting.CreateAction).GetObject().(*certificatesv1.CertificateSigningRequest).DeepCopy()
		csr.Name = fmt.Sprintf("csr-%d", c.requestCount)
		block, _ := pem.Decode(csr.Spec.Request)
		req, err := x509.ParseCertificateRequest(block.Bytes)
		if err != nil {
			return true, nil, err
		}
		at := time.Now().Add(c.signerOffset)
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(int64(c.requestCount)), Subject: req.Subject, DNSNames: req.DNSNames, IPAddresses: req.IPAddresses,
			NotBefore: at.Add(-5 * time.Minute), NotAfter: at.Add(365 * day)}, c.ca.Cert, req.PublicKey, c.ca.Key)
		if err != nil {
			return true, nil, err
		}
		csr.Status.Certificate = pki.EncodeCert(der)
		csr.Status.Conditions = []certificatesv1.CertificateSigningRequestCondition{{Type: certificatesv1.CertificateApproved, Status: v1.ConditionTrue}}
		return true, csr, nil
	})
	cfg := ManagerConfig{Path: filepath.Join(t.TempDir(), "pair.pem"), Node: "n1"}
	if serving {
		cfg.Names = func() ([]string, []netip.Addr) { return []string{"n1"}, nil }
	} else {
		cert, key, err := c.ca.Issue(pki.Leaf{CommonName: UserPrefix + "n1", Organizations: []string{NodesGroup}, Client: true}, time.Now().Add(-age))
		if err != nil {
			t.Fatal(err)
		}
		if err := writePair(cfg.Path, append(cert, key...)); err != nil {
			t.Fatal(err)
		}
	}
	if c.m, err = NewManager(cfg); err != nil {
		t.Fatal(err)
	}
	c.m.now = c.now
	return c
}

func (c *clockSkewFixture) startManager(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { c.m.Run(ctx, c.client); close(done) }()
	t.Cleanup(func() { cancel(); <-done })
}

// requireValidCert fails the test unless the certificate, in memory and on disk, is valid at the true time.
func (c *clockSkewFixture) requireValidCert(t *testing.T, when string) {
	t.Helper()
	pair, err := c.m.Certificate()
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	disk, err := LoadPair(c.m.path)
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	for _, p := range []*x509.Certificate{pair.Leaf, disk.Leaf} {
		if now := time.Now(); now.Before(p.NotBefore) || now.After(p.NotAfter) {
			t.Fatalf("%s: at %s the certificate is valid from %s to %s", when, now, p.NotBefore, p.NotAfter)
		}
	}
}

func TestManager_RenewsForYears(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClockSkewFixture(t, false, 0)
		c.m.every = time.Hour
		c.startManager(t)
		for range 40 {
			time.Sleep(30 * day)
			c.requireValidCert(t, "in three years")
		}
		if n := c.requests(); n < 3 || n > 6 {
			t.Errorf("%d requests in three years", n)
		}
	})
}

// When either clock jumps by any amount and is later corrected, the node always has a valid certificate and does not
// flood the signer.
func TestManager_KeepsValidCertAcrossClockJump(t *testing.T) {
	t.Parallel()
	for _, by := range []time.Duration{2 * time.Hour, 30 * time.Hour, 300 * day, 5 * 365 * day} {
		for _, sign := range []time.Duration{1, -1} {
			for name, set := range map[string]func(*clockSkewFixture, time.Duration){
				"node":    func(c *clockSkewFixture, d time.Duration) { c.nodeOffset = d },
				"cluster": func(c *clockSkewFixture, d time.Duration) { c.signerOffset = d },
			} {
				for when, age := range map[string]time.Duration{"running, fresh": 0, "running, just renewed": 300 * day, "boot, fresh": 0, "boot, to be renewed": 300 * day} {
					t.Run(fmt.Sprintf("%s %v, %s", name, sign*by, when), func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) {
							c := newClockSkewFixture(t, false, age)
							c.m.every = 30 * time.Second
							if strings.HasPrefix(when, "boot") {
								set(c, sign*by)
							}
							c.startManager(t)
							time.Sleep(time.Minute)
							before := c.requests()
							c.withLock(func() { set(c, sign*by) })
							for range 12 {
								time.Sleep(time.Hour)
								c.requireValidCert(t, "while the clock is wrong")
							}
							if n := c.requests() - before; n > 14 {
								t.Errorf("%d requests in 12 hours", n)
							}
							c.withLock(func() { set(c, 0) })
							time.Sleep(time.Minute)
							c.requireValidCert(t, "a minute after the clock was set right")
							time.Sleep(2 * day)
							c.requireValidCert(t, "later")
						})
					})
				}
			}
		}
	}
}

// A host whose clock is permanently behind still renews its certificate in time.
func TestManager_RenewsInTimeWhenClockIsBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClockSkewFixture(t, false, 0)
		c.nodeOffset, c.m.every = -3*time.Hour, time.Hour
		c.startManager(t)
		for range 40 {
			time.Sleep(30 * day)
			c.requireValidCert(t, "in three years")
		}
		if n := c.requests(); n > 12 {
			t.Errorf("%d requests in three years", n)
		}
	})
}

// The cluster's clock is a year ahead when it signs the first serving certificate. A valid one is issued soon after the
// clock is corrected.
func TestManager_ReplacesFutureCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClockSkewFixture(t, true, 0)
		c.signerOffset = 365 * day
		c.startManager(t)
		time.Sleep(time.Hour)
		c.withLock(func() { c.signerOffset = 0 })
		time.Sleep(maxBackoff + certCheckInterval)
		c.requireValidCert(t, "after the clock was set right")
	})
}

// A node with an expired certificate reloads the one that `noded join` writes, without a restart.
func TestManager_ReloadsCertificateFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClockSkewFixture(t, false, 364*day)
		c.signErr = errors.New("unauthorized")
		c.startManager(t)
		time.Sleep(2 * day)
		changed := false
		c.m.change = func() { changed = true }
		cert, key, err := c.ca.Issue(pki.Leaf{CommonName: UserPrefix + "n1", Organizations: []string{NodesGroup}, Client: true}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if err := writePair(c.m.path, append(cert, key...)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		c.requireValidCert(t, "a minute after it was written")
		if !changed {
			t.Error("connections with the old certificate were left open")
		}
		// A file that is not a certificate for this node is ignored.
		if err := os.WriteFile(c.m.path, []byte("garbage"), 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if p, err := c.m.Certificate(); err != nil || time.Now().After(p.Leaf.NotAfter) {
			t.Errorf("%v", err)
		}
	})
}
