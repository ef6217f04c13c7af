//go:build cluster

package siteconfig

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	jose "gopkg.in/go-jose/go-jose.v2"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const issuerPort = "18443"

// issuer is an OpenID Connect provider on the switch.
type issuer struct {
	address     string
	key         *ecdsa.PrivateKey
	certificate []byte
}

func newIssuer(t *testing.T, bed *testbed.Testbed) *issuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testbed.Must(t, err)
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature, IPAddresses: []net.IP{net.ParseIP(bed.Cluster().Gateway())},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	testbed.Must(t, err)
	i := &issuer{key: key, certificate: certificate}
	i.serve(t, bed)
	return i
}

// serve runs the provider until the test ends. On a second fleet, it keeps its address.
func (i *issuer) serve(t *testing.T, bed *testbed.Testbed) {
	t.Helper()
	listener, err := bed.Cluster().ListenOn(issuerPort)
	testbed.Must(t, err)
	i.address = "https://" + listener.Addr().String()
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: i.key.Public(), Algorithm: "ES256", Use: "sig"}}})
	testbed.Must(t, err)
	mux := http.NewServeMux()
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(keys) })
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": %q, "id_token_signing_alg_values_supported": ["ES256"]}`, i.address, i.address+"/keys")
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute, TLSConfig: &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{{Certificate: [][]byte{i.certificate}, PrivateKey: i.key}},
	}}
	go func() { _ = server.ServeTLS(listener, "", "") }()
	t.Cleanup(func() { _ = server.Close() })
}

// configuration returns an AuthenticationConfiguration that gives the users' names a prefix.
func (i *issuer) configuration(prefix string) string {
	return fmt.Sprintf(`apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
jwt:
- issuer: {url: %q, audiences: [tripod], certificateAuthority: %q}
  claimMappings: {username: {claim: sub, prefix: %q}}
`, i.address, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.certificate}), prefix)
}

// awaitLogin waits until a peer's own API server gives a token's user the name with the prefix.
func (i *issuer) awaitLogin(t *testing.T, peer testbed.Host, prefix string) {
	t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key}, nil)
	testbed.Must(t, err)
	signed, err := signer.Sign(fmt.Appendf(nil, `{"iss": %q, "aud": "tripod", "sub": "user", "exp": %d}`, i.address, time.Now().Add(time.Hour).Unix()))
	testbed.Must(t, err)
	token, err := signed.CompactSerialize()
	testbed.Must(t, err)
	peer.Await(t, "kubectl --kubeconfig /dev/null --server https://$ADDRESS:6443 --certificate-authority /var/lib/controld/pki/ca.crt --token "+token+" auth whoami", prefix+"user")
}
