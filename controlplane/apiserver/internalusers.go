package apiserver

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/api/security/auditpolicy"
)

// internalUsers authenticates clients of this process that act under a name of their own. Impersonation would not do:
// audit policies match the authenticated user, which would still be system:apiserver.
type internalUsers struct {
	// The secrets have the same length and never leave the process.
	secret           string // for users in system:masters
	controllerSecret string // for users that RBAC applies to
}

func newInternalUsers() internalUsers {
	return internalUsers{secret: rand.Text(), controllerSecret: rand.Text()}
}

func (u internalUsers) token(name string) string { return u.secret + name }

// wrapAuthenticator returns an authenticator that accepts the internal users' tokens and leaves all other requests to next.
func (u internalUsers) wrapAuthenticator(next authenticator.Request) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		token, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		n := len(u.secret)
		if len(token) > n && subtle.ConstantTimeCompare([]byte(token[:n]), []byte(u.controllerSecret)) == 1 {
			return &authenticator.Response{User: controllerUser(token[n:])}, true, nil
		}
		if len(token) <= n || subtle.ConstantTimeCompare([]byte(token[:n]), []byte(u.secret)) != 1 {
			return next.AuthenticateRequest(r)
		}
		return &authenticator.Response{User: &user.DefaultInfo{Name: token[n:], Groups: []string{auditpolicy.InternalGroup, user.SystemPrivilegedGroup, user.AllAuthenticated}}}, true, nil
	})
}

func controllerUser(name string) user.Info {
	groups := []string{controllerauth.Group, user.AllAuthenticated}
	if strings.HasPrefix(name, serviceaccount.ServiceAccountUsernamePrefix) {
		groups = append(serviceaccount.MakeGroupNames(metav1.NamespaceSystem), groups...)
	}
	return &user.DefaultInfo{Name: name, Groups: groups}
}

// ControllerTokens returns a function that creates the bearer token for a controller's user name. The tokens are valid
// only at this server and need no signature check. The result is nil unless the cluster is hardened, because the
// controllers' supplementary roles exist only then.
func (s *Server) ControllerTokens() func(user string) string {
	if !s.Hardened() {
		return nil
	}
	return func(user string) string { return s.internal.controllerSecret + user }
}

// LoopbackConfigAs is like LoopbackConfig, but the client's requests are made, and audited, as the user name.
func (s *Server) LoopbackConfigAs(name string) *rest.Config {
	c := s.LoopbackConfig()
	c.BearerToken = s.internal.token(name)
	return c
}
