package clientcert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/rand/v2"
	"net/http"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	x509request "k8s.io/apiserver/pkg/authentication/request/x509"
	"k8s.io/apiserver/pkg/server/dynamiccertificates"
	certutil "k8s.io/client-go/util/cert"
)

type trustedCAs struct {
	certs    []*x509.Certificate
	listener dynamiccertificates.Listener
}

func (c *trustedCAs) AddListener(l dynamiccertificates.Listener) { c.listener = l }

func (c *trustedCAs) CurrentCABundleContent() []byte {
	bundle, _ := certutil.EncodeCertificates(c.certs...)
	return bundle
}

func (c *trustedCAs) set(certs ...*x509.Certificate) {
	c.certs = certs
	c.listener.Enqueue()
}

// upstream returns upstream's authenticator for these CAs.
func (c *trustedCAs) upstream() authenticator.Request {
	return x509request.NewDynamic(func() (x509.VerifyOptions, bool) {
		roots := x509.NewCertPool()
		for _, cert := range c.certs {
			roots.AddCert(cert)
		}
		return x509.VerifyOptions{Roots: roots}, true
	}, x509request.CommonNameUserConversion)
}

// newChain returns a leaf, an intermediate and a root.
func newChain(t testing.TB, lifetime func() time.Duration) (chain []*x509.Certificate) {
	var parent *x509.Certificate
	var parentKey *ecdsa.PrivateKey
	for depth := range 3 {
		key, err := ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{Subject: pkix.Name{CommonName: fmt.Sprint("depth", depth)}, NotAfter: time.Now().Add(lifetime()), IsCA: depth < 2, BasicConstraintsValid: true}
		if parent == nil {
			parent, parentKey = template, key
		}
		der, err := x509.CreateCertificate(cryptorand.Reader, template, parent, key.Public(), parentKey)
		if err == nil {
			parent, err = x509.ParseCertificate(der)
		}
		if err != nil {
			t.Fatal(err)
		}
		parentKey, chain = key, append([]*x509.Certificate{parent}, chain...)
	}
	return chain
}

func presenting(chain []*x509.Certificate) *http.Request {
	return &http.Request{TLS: &tls.ConnectionState{PeerCertificates: chain}}
}

func TestCache_AgreesWithUpstream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		accepted := 0
		for seed := range uint64(20) {
			random := rand.New(rand.NewPCG(seed, 0))
			lifetime := func() time.Duration { return time.Duration(random.Int64N(int64(2 * TTL))) }
			chains := [][]*x509.Certificate{newChain(t, lifetime), newChain(t, lifetime)}
			cas := &trustedCAs{certs: []*x509.Certificate{chains[0][2], chains[1][2]}}
			cached := New(cas.upstream(), cas)
			for step := range 60 {
				time.Sleep(lifetime() / 40)
				if random.IntN(15) == 0 {
					cas.set(chains[random.IntN(2)][2])
				}
				req := presenting(chains[random.IntN(2)][:1+random.IntN(3)])
				got, _, _ := cached.AuthenticateRequest(req)
				want, ok, err := cas.upstream().AuthenticateRequest(req)
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d, step %d: got %v, want %v (%v)", seed, step, got, want, err)
				}
				if ok {
					accepted++
				}
			}
		}
		if accepted == 0 {
			t.Error("no certificate was ever accepted")
		}
	})
}

func TestCache_CAsChangeDuringVerification(t *testing.T) {
	cas, v := &trustedCAs{}, &verifier{}
	cached := New(authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		defer cas.set()
		return v.AuthenticateRequest(r)
	}), cas)
	for range 2 {
		_, _, _ = cached.AuthenticateRequest(request("ann", time.Hour))
	}
	if v.asked != 2 {
		t.Errorf("got %d verifications, want 2", v.asked)
	}
}
