package apiserver

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// revocationCheckInterval is how long an administrator's watch can outlast its revocation.
const revocationCheckInterval = 2 * time.Second

var errAdminRevoked = errors.New("the admin certificate was revoked")

// adminRevocation rejects admin certificates of an earlier series. It reads the local replica for each request of an
// administrator, so a revocation takes effect as soon as this peer has applied it.
type adminRevocation struct{ records records.Store }

// rejectRevokedAdmins installs the check in the front server's authentication, and in the authorizer with which kube
// answers SubjectAccessReviews. Nodes and extension API servers verify client certificates themselves, and rely on those.
func rejectRevokedAdmins(front, kube *genericapiserver.Config, local *store.Store) {
	a := adminRevocation{records.Store{Local: local}}
	front.Authentication.Authenticator = a.wrapAuthenticator(front.Authentication.Authenticator)
	kube.Authorization.Authorizer = revocationAuthorizer{kube.Authorization.Authorizer, a}
	inside(front, a.endWatches)
}

func isAdmin(u user.Info) bool {
	return u != nil && slices.Contains(u.GetGroups(), admincredential.Group)
}

func (a adminRevocation) check(u user.Info) error {
	if !isAdmin(u) {
		return nil
	}
	var current admincredential.Series
	version, err := a.records.Get(admincredential.Key, &current)
	if err != nil || !current.Revokes(u.GetGroups()) {
		return err
	}
	if version.Revision == 0 {
		// Until the cluster is hardened, the group has no built-in binding and may be the operator's own. The stored
		// settings decide, because another peer can create the binding before this one restarts.
		var settings security.Settings
		if _, err := a.records.Get(security.Key, &settings); err != nil || !settings.Hardened() {
			return err
		}
	}
	return errAdminRevoked
}

func (a adminRevocation) wrapAuthenticator(next authenticator.Request) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		response, ok, err := next.AuthenticateRequest(r)
		if ok {
			if err := a.check(response.User); err != nil {
				return nil, false, err
			}
		}
		return response, ok, err
	})
}

// endWatches cancels the watches of a revoked administrator, because a client can ask for a watch of any duration.
func (a adminRevocation) endWatches(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if info, ok := request.RequestInfoFrom(r.Context()); ok && info.Verb == "watch" {
			if u, _ := request.UserFrom(r.Context()); isAdmin(u) {
				ctx, cancel := context.WithCancel(r.Context())
				defer cancel()
				go a.cancelWhenRevoked(ctx, cancel, u)
				r = r.WithContext(ctx)
			}
		}
		next.ServeHTTP(w, r)
	})
}

func (a adminRevocation) cancelWhenRevoked(ctx context.Context, cancel context.CancelFunc, u user.Info) {
	defer cancel()
	delay.Until(ctx, revocationCheckInterval, func() bool { return a.check(u) != nil })
}

// revocationAuthorizer denies everything to a revoked administrator.
type revocationAuthorizer struct {
	authorizer.Authorizer
	revocation adminRevocation
}

func (a revocationAuthorizer) Authorize(ctx context.Context, attributes authorizer.Attributes) (authorizer.Decision, string, error) {
	if err := a.revocation.check(attributes.GetUser()); err != nil {
		return authorizer.DecisionDeny, err.Error(), nil
	}
	return a.Authorizer.Authorize(ctx, attributes)
}

func (a revocationAuthorizer) ConditionsAwareAuthorize(ctx context.Context, attributes authorizer.Attributes) authorizer.ConditionsAwareDecision {
	if err := a.revocation.check(attributes.GetUser()); err != nil {
		return authorizer.ConditionsAwareDecisionFromParts(authorizer.DecisionDeny, err.Error(), nil)
	}
	return a.Authorizer.ConditionsAwareAuthorize(ctx, attributes)
}
