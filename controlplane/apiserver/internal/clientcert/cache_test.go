package clientcert

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
)

// verifier takes a certificate for the user that its content names, and counts how often it was asked.
type verifier struct {
	asked int
	err   error
	extra map[string][]string // in place of the certificate's
}

func (v *verifier) AuthenticateRequest(req *http.Request) (*authenticator.Response, bool, error) {
	v.asked++
	if v.err != nil {
		return nil, false, v.err
	}
	raw := req.TLS.PeerCertificates[0].Raw
	sum := sha256.Sum256(raw)
	u := &user.DefaultInfo{Name: string(raw), Extra: map[string][]string{user.CredentialIDKey: {"X509SHA256=" + hex.EncodeToString(sum[:])}}}
	if v.extra != nil {
		u.Extra = v.extra
	}
	if proxied := req.Header.Get(UserHeader); proxied != "" {
		u.Name = proxied
	}
	return &authenticator.Response{User: u}, true, nil
}

func request(name string, life time.Duration) *http.Request {
	return &http.Request{Header: http.Header{}, TLS: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Raw: []byte(name), NotAfter: time.Now().Add(life)}}}}
}

func TestCertificatesAreVerifiedOnceInAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &verifier{}
		c := New(v, &trustedCAs{})
		is := func(req *http.Request, name string, asked int) {
			t.Helper()
			r, ok, err := c.AuthenticateRequest(req)
			if err != nil || !ok || r.User.GetName() != name {
				t.Fatalf("taken for %+v, %v, %v; want %s", r, ok, err, name)
			}
			if v.asked != asked {
				t.Errorf("%s: verified %d times by now, want %d", name, v.asked, asked)
			}
		}
		ann, ben := request("ann", time.Hour), request("ben", TTL/2)
		is(ann, "ann", 1)
		is(ann, "ann", 1)
		is(ben, "ben", 2)
		is(ben, "ben", 2)

		proxied := request("ann", time.Hour)
		proxied.Header.Set(UserHeader, "cleo")
		is(proxied, "cleo", 3)
		is(ann, "ann", 3)

		time.Sleep(TTL / 2)
		is(ann, "ann", 3)
		v.err = errors.New("expired")
		for range 2 { // what was refused is asked again
			if _, ok, err := c.AuthenticateRequest(ben); ok || !errors.Is(err, v.err) {
				t.Errorf("an expired certificate: got %t and %v, want the error %v", ok, err, v.err)
			}
		}
		v.err = nil
		time.Sleep(TTL / 2)
		is(ann, "ann", 6)
	})
}

func TestOtherCredentialsAreNotRemembered(t *testing.T) {
	v := &verifier{extra: map[string][]string{user.CredentialIDKey: {"JTI=1"}}}
	c := New(v, &trustedCAs{})
	for range 2 {
		if _, ok, err := c.AuthenticateRequest(request("ann", time.Hour)); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	if v.asked != 2 {
		t.Errorf("a user known by a token was asked for %d times, want 2", v.asked)
	}
}
