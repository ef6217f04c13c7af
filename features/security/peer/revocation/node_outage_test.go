package revocation

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestNodeRemover_RevokesWhileTheKubernetesAPIIsDown(t *testing.T) {
	local := store.New(store.Options{})
	ledger := credentials.Ledger{
		Records:   records.Store{Local: local, Proposer: store.NewLocal(local)},
		Authority: func() (*pki.Authority, error) { return pki.NewAuthority("test", time.Now()) },
	}
	remover := nodeRemover{
		revoker: revoker{ledger: ledger, gaps: func(context.Context) []string { return nil }},
		client:  func() (kubernetes.Interface, error) { return nil, errors.New("the API is not ready") },
	}
	_, err := remover.remove(t.Context(), securityapi.RevokeRequest{Name: "host4"})
	if err == nil || !strings.Contains(err.Error(), "are revoked, but its Node or pods remain") {
		t.Errorf("got %v, want an error that says what remains", err)
	}
	err = credentials.Check(ledger.Records, credentials.Identity{User: credentials.NodePrefix + "host4"})
	if !errors.Is(err, credentials.ErrRevoked) {
		t.Errorf("got %v, want the certificate revoked", err)
	}
}
