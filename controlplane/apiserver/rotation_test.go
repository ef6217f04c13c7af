package apiserver_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// installCAs writes these CA generations to the running server's PKI directory, as a peer does.
func (c *cluster) installCAs(t *testing.T, all ...pki.Generation) {
	t.Helper()
	if _, err := c.dir.Adopt(all, time.Now()); err != nil {
		t.Fatal(err)
	}
	host := pki.Host{Name: "test", ID: "test", Addresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ServiceIP: net.IPv4(10, 96, 0, 1)}
	if _, err := pki.EnsureHost(c.dir, host, time.Now()); err != nil {
		t.Fatal(err)
	}
}

// dial makes a connection and verifies the server.
func dial(address string, conf *tls.Config) error {
	conn, err := tls.Dial("tcp", address, conf)
	if err != nil {
		return err
	}
	return conn.Close()
}

// checkAccess checks that a new client with a new connection is served.
func checkAccess(t *testing.T, cfg *rest.Config) error {
	t.Helper()
	if code := get(t, cfg, http.MethodGet, "/api/v1/namespaces/rotation"); code != http.StatusOK {
		return fmt.Errorf("got status %d, want 200", code)
	}
	return nil
}

// While the server keeps running, the test uses certificates and tokens of both CA generations, and clients that trust
// only one of them.
func TestCARotation_ClientsKeepWorking(t *testing.T) {
	c := start(t)
	ctx := testContext(t)
	admin := c.admin(t)
	if _, err := admin.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "rotation"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CoreV1().ServiceAccounts("rotation").Create(ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "robot"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	token := func() string {
		t.Helper()
		r, err := c.admin(t).CoreV1().ServiceAccounts("rotation").CreateToken(ctx, "robot", &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return r.Status.Token
	}
	// A saved kubeconfig trusts only the CA that was current when it was written.
	trustOnly := func(cfg *rest.Config, g pki.Generation) *rest.Config {
		cfg.CAFile, cfg.CAData = "", g.Bundle.CA.Cert
		return cfg
	}
	checkAuthenticated := func(cfg *rest.Config) error { // the token's user is authenticated but has no permissions
		if code := get(t, cfg, http.MethodGet, "/api/v1/namespaces/rotation"); code != http.StatusForbidden {
			return fmt.Errorf("got status %d, want 403", code)
		}
		return nil
	}

	all, err := c.dir.Generations()
	if err != nil {
		t.Fatal(err)
	}
	first := all[0]
	oldUser, oldToken := trustOnly(c.as(t, "ann", "system:masters"), first), token()
	next, err := pki.NextGeneration(all, time.Now().Add(-2*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := next.Bundle.GenerateTokenKey("RS256"); err != nil {
		t.Fatal(err)
	}
	c.installCAs(t, next, first)

	newUser := trustOnly(c.as(t, "ben", "system:masters"), next)
	poll.UntilNoError(t, within, "a user of the new CA", func() error {
		rt, err := rest.TLSConfigFor(newUser)
		if err != nil {
			return err
		}
		return dial(c.address, rt)
	})
	poll.UntilNoError(t, within, "a user of the new CA", func() error { return checkAccess(t, newUser) })
	// Without its cross certificate, the renewed Raft certificate is valid only if the server has reloaded the peer CA.
	newPeer := loadKeyPair(t, c.dir.Peer())
	newPeer.Certificate = newPeer.Certificate[:1]
	poll.UntilNoError(t, within, "a peer of the new CA", func() error {
		if code := c.peerOnlyStatus(t, nil, newPeer); code != http.StatusOK {
			return fmt.Errorf("got status %d, want 200", code)
		}
		return nil
	})
	var newToken string
	kid := func(token string) string { return strings.SplitN(token, ".", 2)[0] }
	poll.UntilNoError(t, within, "a token of the new key", func() error {
		if newToken = token(); kid(newToken) == kid(oldToken) {
			return fmt.Errorf("tokens are still signed with the old key")
		}
		return nil
	})
	if err := checkAccess(t, oldUser); err != nil {
		t.Errorf("a user of the old CA during the rotation: %v", err)
	}
	for name, tok := range map[string]string{"old": oldToken, "new": newToken} {
		for _, g := range []pki.Generation{first, next} {
			if err := checkAuthenticated(trustOnly(c.bearer(tok), g)); err != nil {
				t.Errorf("the %s token with CA %d during the rotation: %v", name, g.Number, err)
			}
		}
	}
	body, err := c.admin(t).RESTClient().Get().AbsPath("/openid/v1/jwks").DoRaw(ctx)
	if err != nil || strings.Count(string(body), `"kid"`) != 2 {
		t.Errorf("got published keys %s, %v; want two", body, err)
	}
	body, err = c.admin(t).RESTClient().Get().AbsPath("/.well-known/openid-configuration").DoRaw(ctx)
	if err != nil || !strings.Contains(string(body), `["ES256","RS256"]`) {
		t.Errorf("got the discovery document %s, %v; want both algorithms", body, err)
	}
	var trust pki.Trust
	body, err = client(t, c.as(t, "nobody")).RESTClient().Get().AbsPath(pki.TrustPath).DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(body, &trust)
	}
	if err != nil || trust.Issuer != next.ID() {
		t.Errorf("got trust bundle %s, %v; want the new CA as the issuer", body, err)
	}

	c.installCAs(t, next)
	for what, cfg := range map[string]*rest.Config{"certificate": oldUser, "token": trustOnly(c.bearer(oldToken), first)} {
		poll.UntilNoError(t, within, "the old "+what+" is refused after the retirement", func() error {
			if code := get(t, cfg, http.MethodGet, "/api/v1/namespaces/rotation"); code != http.StatusUnauthorized {
				return fmt.Errorf("got status %d, want 401", code)
			}
			return nil
		})
	}
	if err := checkAccess(t, newUser); err != nil {
		t.Errorf("a user of the new CA after the retirement: %v", err)
	}
	if err := checkAuthenticated(trustOnly(c.bearer(newToken), first)); err != nil {
		t.Errorf("a client that trusts the old CA, with a new token, after the retirement: %v", err)
	}
}
