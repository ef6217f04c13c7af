package leader

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/serviceaccount"

	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// newServiceAccountTokenSigner returns a signer for legacy ServiceAccount token Secrets, which have no expiry or audience, and a
// function that reports whether a signing key is trusted. Both use the keys that dir holds at the time of the call.
func newServiceAccountTokenSigner(dir pki.Dir) (controllers.SignAccountToken, controllers.TrustsAccountKey, error) {
	keys, err := apiserver.NewAccountKeys(dir, serviceaccount.LegacyIssuer)
	if err != nil {
		return nil, nil, err
	}
	sign := func(ctx context.Context, a *corev1.ServiceAccount, s *corev1.Secret) (string, error) {
		claims, private := serviceaccount.LegacyClaims(*a, *s)
		return keys.GenerateToken(ctx, claims, private)
	}
	trusts := func(ctx context.Context, keyID string) bool { return len(keys.GetPublicKeys(ctx, keyID)) > 0 }
	return sign, trusts, nil
}
