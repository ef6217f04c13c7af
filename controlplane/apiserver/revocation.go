package apiserver

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"strings"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/warning"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/clientcert"
	"github.com/tripod-cluster/tripod/internal/records"
)

// revocations rejects revoked client certificates. It reads the local replica for each request, so a revocation takes
// effect as soon as this peer has applied it. It then closes the certificates' connections, which ends every kind of stream.
type revocations struct {
	records     records.Store
	connections *clientcert.Connections
	observe     func(*x509.Certificate)
}

// rejectRevoked installs the check in the front server's authentication, and in the authorizer with which kube answers
// SubjectAccessReviews. Nodes and extension API servers verify client certificates themselves, and rely on those.
func rejectRevoked(front, kube *genericapiserver.Config, s *settings) revocations {
	v := revocations{records.Store{Local: s.Store}, clientcert.Track(front.SecureServing.Listener), s.ObserveCertificate}
	front.SecureServing.Listener = v.connections
	front.Authentication.Authenticator = v.wrapAuthenticator(front.Authentication.Authenticator)
	kube.Authorization.Authorizer = revocationAuthorizer{kube.Authorization.Authorizer, v}
	return v
}

// hasCertificate is false for an impersonated user and for a token, whose names a revocation does not affect.
func hasCertificate(u user.Info) bool {
	id := u.GetExtra()[user.CredentialIDKey]
	return len(id) == 1 && strings.HasPrefix(id[0], "X509SHA256=")
}

func (v revocations) check(u user.Info) error {
	switch {
	case u == nil:
		return nil
	case hasCertificate(u):
		return credentials.Check(v.records, credentials.Identity{User: u.GetName(), Groups: u.GetGroups()})
	}
	return credentials.CheckAdminGroup(v.records, u.GetGroups())
}

func (v revocations) wrapAuthenticator(next authenticator.Request) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		response, ok, err := next.AuthenticateRequest(r)
		if !ok {
			return response, ok, err
		}
		// The connection is claimed before the check, so that a concurrent revocation either fails the check or finds it.
		var first *x509.Certificate
		if hasCertificate(response.User) {
			first = v.connections.Claim(r, response.User)
		}
		if err := v.check(response.User); err != nil {
			return nil, false, err
		}
		if first != nil && v.observe != nil {
			v.observe(first)
		}
		return response, ok, err
	})
}

// explainRevocations sends the reason as a warning, because upstream's answer says only "Unauthorized". Use it only for
// requests whose response has not begun.
func explainRevocations(next authenticator.Request) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		response, ok, err := next.AuthenticateRequest(r)
		if errors.Is(err, credentials.ErrRevoked) {
			warning.AddWarning(r.Context(), "", err.Error())
		}
		return response, ok, err
	})
}

// closeConnections closes those of revoked certificates after each revocation, until ctx ends.
func (v revocations) closeConnections(ctx context.Context) {
	users, admins := v.records.Changes(ctx, credentials.RevocationsPrefix), v.records.Changes(ctx, admincredential.Prefix)
	for {
		v.connections.CloseIf(func(u user.Info) bool { return errors.Is(v.check(u), credentials.ErrRevoked) })
		select {
		case <-ctx.Done():
			return
		case <-users:
		case <-admins:
		}
	}
}

// revocationAuthorizer denies everything to a revoked certificate.
type revocationAuthorizer struct {
	authorizer.Authorizer
	revocations revocations
}

func (a revocationAuthorizer) Authorize(ctx context.Context, attributes authorizer.Attributes) (authorizer.Decision, string, error) {
	if err := a.revocations.check(attributes.GetUser()); err != nil {
		return authorizer.DecisionDeny, err.Error(), nil
	}
	return a.Authorizer.Authorize(ctx, attributes)
}

func (a revocationAuthorizer) ConditionsAwareAuthorize(ctx context.Context, attributes authorizer.Attributes) authorizer.ConditionsAwareDecision {
	if err := a.revocations.check(attributes.GetUser()); err != nil {
		return authorizer.ConditionsAwareDecisionFromParts(authorizer.DecisionDeny, err.Error(), nil)
	}
	return a.Authorizer.ConditionsAwareAuthorize(ctx, attributes)
}
