package peer

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// joinServer serves the join route without RBAC, so every request reaches the handler as that of a cluster-admin would.
type joinServer struct {
	*testing.T
	issuer  *TokenIssuer
	client  *fake.Clientset
	handler http.Handler
}

func newJoinServer(t *testing.T) joinServer {
	secrets := secretstoretest.New(t)
	s := joinServer{T: t, issuer: &TokenIssuer{Secrets: secrets, PKI: pki.Dir(t.TempDir())}, client: fake.NewClientset()}
	bundle, err := pki.NewBundle(time.Now())
	s.must(err)
	s.must(bundle.Write(s.issuer.PKI))
	s.client.PrependReactor("create", "secrets", func(action clienttesting.Action) (bool, runtime.Object, error) {
		secret := action.(clienttesting.CreateAction).GetObject().(*corev1.Secret)
		secret.UID, secret.Data = types.UID(rand.Text()), map[string][]byte{}
		for key, value := range secret.StringData {
			secret.Data[key] = []byte(value)
		}
		return false, nil, nil
	})
	manager := &Manager{
		RequiredMemory: func() (int64, error) { return 0, nil },
		Identity:       peer.Identity{Cluster: peer.DefaultCluster()}, PKI: s.issuer.PKI, Raft: singleVoter{}, Secrets: secrets,
		Sync: &readiness.StoreSync{ReadIndex: secrets.Records.ReadIndex}, Log: slog.New(slog.DiscardHandler),
		Document: func() (*seal.Contents, error) { return nil, nil },
	}
	s.handler = joinAuthenticator{
		tokens: peerTokenStore{secrets}, next: http.HandlerFunc(manager.ServeJoin),
		client: func() (kubernetes.Interface, error) { return s.client, nil }, bearerFor: func(user string) string { return user },
	}
	return s
}

func newHardenedJoinServer(t *testing.T) joinServer {
	s := newJoinServer(t)
	secretstoretest.Harden(t, s.issuer.Secrets)
	return s
}

func (s joinServer) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s joinServer) peerToken(ttl time.Duration) pki.Token {
	s.Helper()
	token, err := pki.NewToken(pki.RolePeer, "")
	s.must(err)
	_, _, err = s.issuer.store(s.Context(), s.client, token, membershipapi.TokenRequest{TTL: ttl})
	s.must(err)
	return token
}

func (s joinServer) secretOf(token pki.Token) *corev1.Secret {
	s.Helper()
	secret, err := s.client.CoreV1().Secrets(metav1.NamespaceSystem).Get(s.Context(), tokenSecretPrefix+token.ID, metav1.GetOptions{})
	s.must(err)
	return secret
}

type joinAttempt struct {
	nonce                     string
	dryRun, ready, belowFloor bool
	name                      string // default: b
}

func (s joinServer) join(token pki.Token, a joinAttempt) *httptest.ResponseRecorder {
	body, err := json.Marshal(membershipapi.JoinRequest{ID: "2", Name: cmp.Or(a.name, "b"), Address: "192.0.2.2", PeerPort: 2380, Ready: a.ready})
	s.must(err)
	r, w := httptest.NewRequest(http.MethodPost, membershipapi.JoinPath, bytes.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+token.Bearer())
	if !a.belowFloor {
		r.Header.Set(peer.JoinKubernetesHeader, kubeversion.Built.String())
		r.Header.Set(peer.JoinDryRunHeader, fmt.Sprint(a.dryRun))
		r.Header.Set(peer.JoinNonceHeader, a.nonce)
	}
	s.handler.ServeHTTP(w, r)
	return w
}

// wantJoin also checks that only a successful request that is no dry run gets the CA keys.
func (s joinServer) wantJoin(token pki.Token, a joinAttempt, status int, text string) {
	s.Helper()
	w := s.join(token, a)
	gotKeys, wantKeys := strings.Contains(w.Body.String(), `"bundle"`), status == http.StatusOK && !a.dryRun
	if w.Code != status || gotKeys != wantKeys || !strings.Contains(w.Body.String(), text) {
		s.Errorf("%+v: got status %d, keys=%v and %.200s, want status %d, keys=%v and %q", a, w.Code, gotKeys, w.Body, status, wantKeys, text)
	}
}

func TestJoin_HardeningInvalidatesTokensInSecrets(t *testing.T) {
	s := newJoinServer(t)
	token := s.peerToken(time.Hour)
	s.wantJoin(token, joinAttempt{belowFloor: true}, http.StatusBadRequest, "upgrade to 0.2.0 first")
	s.wantJoin(token, joinAttempt{}, http.StatusOK, "")
	if _, _, err := s.issuer.store(t.Context(), s.client, token, membershipapi.TokenRequest{TTL: time.Hour, SingleUse: true}); !strings.Contains(fmt.Sprint(err), "controld harden") {
		t.Errorf("got %v for a single-use token, want a request to harden the cluster", err)
	}
	secretstoretest.Harden(t, s.issuer.Secrets)
	s.wantJoin(token, joinAttempt{}, http.StatusForbidden, "controld token --role peer")
	s.wantJoin(pki.Token{}, joinAttempt{ready: true}, http.StatusForbidden, "")
}

func TestPeerToken_SecretIsNeitherInAPINorUnencrypted(t *testing.T) {
	s := newHardenedJoinServer(t)
	token := s.peerToken(time.Hour)
	if keys := secretstoretest.KeysContaining(t, s.issuer.Secrets, token.Secret); keys != nil || strings.Contains(fmt.Sprint(s.secretOf(token)), token.Secret) {
		t.Errorf("got the secret in the keys %v or in %v, want it in neither", keys, s.secretOf(token))
	}
	s.wantJoin(token, joinAttempt{nonce: "one"}, http.StatusOK, `"profile":"standard"`)

	forged, edited := pki.Token{ID: token.ID, Secret: "0123456789abcdef"}, s.secretOf(token)
	edited.Data["token-secret"] = []byte(forged.Secret)
	_, err := s.client.CoreV1().Secrets(edited.Namespace).Update(t.Context(), edited, metav1.UpdateOptions{})
	s.must(err)
	s.wantJoin(forged, joinAttempt{}, http.StatusForbidden, "")
	if got, err := s.issuer.tokenSecret(token.ID, edited); got != token.Secret {
		t.Errorf("got the secret %q (%v) for discovery, want the token's", got, err)
	}
}

func TestPeerToken_RevocationAndExpiryAreFinal(t *testing.T) {
	s := newHardenedJoinServer(t)
	expired := s.peerToken(-time.Second)
	s.wantJoin(expired, joinAttempt{}, http.StatusForbidden, "")
	token := s.peerToken(time.Hour)
	if _, version, err := (peerTokenStore{s.issuer.Secrets}).get(expired.ID); err != nil || version.Revision != 0 {
		t.Errorf("got %v (%v), want the expired record to be deleted", version, err)
	}
	secrets, placeholder := s.client.CoreV1().Secrets(metav1.NamespaceSystem), s.secretOf(token)
	s.must(secrets.Delete(t.Context(), placeholder.Name, metav1.DeleteOptions{}))
	s.wantJoin(token, joinAttempt{}, http.StatusForbidden, "")
	_, err := secrets.Create(t.Context(), placeholder, metav1.CreateOptions{})
	s.must(err)
	s.wantJoin(token, joinAttempt{}, http.StatusForbidden, "")
}

func TestPeerToken_DuplicateIDIsRefused(t *testing.T) {
	s := newHardenedJoinServer(t)
	token := s.peerToken(time.Hour)
	_, _, err := s.issuer.store(t.Context(), s.client, token, membershipapi.TokenRequest{TTL: time.Hour})
	s.must(err)
	for _, role := range []pki.Role{pki.RolePeer, pki.RoleNode} {
		other := pki.Token{Role: role, ID: token.ID, Secret: "0123456789abcdef"}
		if _, _, err := s.issuer.store(t.Context(), s.client, other, membershipapi.TokenRequest{TTL: time.Hour}); !strings.Contains(fmt.Sprint(err), "already has the ID") {
			t.Errorf("%s: got %v, want a refusal of the ID", other, err)
		}
	}
	s.wantJoin(token, joinAttempt{}, http.StatusOK, "")
}

func TestSingleUseToken_OnlyItsHostResumes(t *testing.T) {
	s := newHardenedJoinServer(t)
	token := s.peerToken(time.Hour)
	// None of these uses the token up.
	s.wantJoin(token, joinAttempt{belowFloor: true}, http.StatusBadRequest, "too old")
	s.wantJoin(token, joinAttempt{nonce: "other", dryRun: true, ready: true}, http.StatusOK, "")
	s.wantJoin(token, joinAttempt{nonce: "other", name: "a"}, http.StatusConflict, "is taken")

	for _, own := range []joinAttempt{{nonce: "own"}, {nonce: "own", dryRun: true}, {nonce: "own"}} {
		s.wantJoin(token, own, http.StatusOK, "")
	}
	for _, other := range []joinAttempt{{}, {dryRun: true}, {nonce: "other"}, {nonce: "other", ready: true}} {
		s.wantJoin(token, other, http.StatusConflict, "already been used")
	}
}

func TestSingleUseToken_OneOfConcurrentHostsWins(t *testing.T) {
	s := newHardenedJoinServer(t)
	token := s.peerToken(time.Hour)
	var admitted atomic.Int32
	var hosts sync.WaitGroup
	for range 16 {
		hosts.Go(func() {
			if s.join(token, joinAttempt{nonce: rand.Text()}).Code == http.StatusOK {
				admitted.Add(1)
			}
		})
	}
	if hosts.Wait(); admitted.Load() != 1 {
		t.Errorf("got %d admitted hosts, want 1", admitted.Load())
	}
}

// 0.2.0 has promised that such a token joins several peers.
func TestPeerToken_ReusableOneOfAnEarlierReleaseStaysReusable(t *testing.T) {
	s := newHardenedJoinServer(t)
	token := s.peerToken(time.Hour)
	record, version, err := peerTokenStore{s.issuer.Secrets}.get(token.ID)
	s.must(err)
	record.SingleUse = false
	_, err = s.issuer.Secrets.Write(t.Context(), map[string]any{version.Key: record}, version)
	s.must(err)
	s.wantJoin(token, joinAttempt{nonce: "one"}, http.StatusOK, "")
	s.wantJoin(token, joinAttempt{nonce: "two"}, http.StatusOK, "")
}

func TestNodeToken_IsListedWithTheNameThatItIsMadeFor(t *testing.T) {
	s := newHardenedJoinServer(t)
	for _, name := range []string{"", "host4", "host4.rack-1.example"} {
		token, err := pki.NewToken(pki.RoleNode, "")
		s.must(err)
		_, _, err = s.issuer.store(t.Context(), s.client, token, membershipapi.TokenRequest{TTL: time.Hour, NodeName: name})
		s.must(err)
		secret := s.secretOf(token)
		if info, valid := describeTokenSecret(secret, true, time.Now()); !valid || info.NodeName != name {
			t.Errorf("got %+v and valid=%t, want a token for %q", info, valid, name)
		}
	}
	for _, q := range []membershipapi.TokenRequest{{Role: pki.RolePeer, NodeName: "a"}, {Role: pki.RoleNode, NodeName: "a,system:masters"}} {
		if checkNodeName(q) == nil {
			t.Errorf("got no error for %+v", q)
		}
	}
}
