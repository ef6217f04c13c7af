package peer

import (
	"net"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestAptSetupCommand_OmitsPeerToken(t *testing.T) {
	issuer := &TokenIssuer{Secrets: secretstoretest.New(t), APIPort: peer.Default().APIPort, Identity: peer.Identity{Address: "192.0.2.1"}, PKI: pki.Dir(filepath.Join(t.TempDir(), "pki"))}
	bundle, err := pki.NewBundle(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := bundle.Write(issuer.PKI); err != nil {
		t.Fatal(err)
	}
	if _, err := pki.EnsureHost(issuer.PKI, pki.Host{Name: "a", ID: "a", ServiceIP: net.IPv4(10, 96, 0, 1)}, time.Now()); err != nil {
		t.Fatal(err)
	}
	for _, role := range []pki.Role{pki.RolePeer, pki.RoleNode} {
		client := fake.NewClientset()
		got, err := issuer.issueToken(t.Context(), client, membershipapi.TokenRequest{Role: role, TTL: time.Hour}, true)
		if err != nil {
			t.Fatal(err)
		}
		id := regexp.MustCompile(`join:([a-z0-9]+)\.`).FindStringSubmatch(got.Apt)
		if id == nil {
			t.Fatalf("%s: got the apt line %q, want one with a token", role, got.Apt)
		}
		s, err := client.CoreV1().Secrets(metav1.NamespaceSystem).Get(t.Context(), "bootstrap-token-"+id[1], metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if groups := s.StringData["auth-extra-groups"]; groups != "" {
			t.Errorf("%s: the apt line's token is in the groups %q, want none", role, groups)
		}
	}
}
