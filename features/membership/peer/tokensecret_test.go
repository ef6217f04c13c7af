package peer

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// The API server reads a token's expiry and groups from its Secret. A Secret without an expiry never expires.
func TestIssueToken_SecretLimitsLifetimeAndGroups(t *testing.T) {
	issuer := &TokenIssuer{Secrets: secretstoretest.New(t), APIPort: peer.Default().APIPort, PKI: pki.Dir(t.TempDir())}
	bundle, err := pki.NewBundle(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := bundle.Write(issuer.PKI); err != nil {
		t.Fatal(err)
	}
	const ttl = 90 * time.Minute
	for role, wantGroups := range map[pki.Role]string{pki.RolePeer: apiserver.GroupPeerBootstrappers, pki.RoleNode: ""} {
		client := fake.NewClientset()
		earliest := time.Now().Add(ttl).Truncate(time.Second)
		issued, err := issuer.issueToken(t.Context(), client, membershipapi.TokenRequest{Role: role, TTL: ttl}, false)
		if err != nil {
			t.Fatal(err)
		}
		latest := time.Now().Add(ttl)
		token, _, err := pki.ParseToken(issued.Word + "@host")
		if err != nil {
			t.Fatal(err)
		}
		secret, err := client.CoreV1().Secrets(metav1.NamespaceSystem).Get(t.Context(), "bootstrap-token-"+token.ID, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		text := secret.StringData["expiration"]
		if got, err := time.Parse(time.RFC3339, text); err != nil || got.Before(earliest) || got.After(latest) || !got.Equal(issued.Expires) {
			t.Errorf("%s token: got the expiration %q, reported as %v, want both between %v and %v", role, text, issued.Expires, earliest, latest)
		}
		if got := secret.StringData["auth-extra-groups"]; got != wantGroups {
			t.Errorf("%s token: got the groups %q, want %q", role, got, wantGroups)
		}
	}
}
