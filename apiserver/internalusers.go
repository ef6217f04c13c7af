package apiserver

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"strings"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/rest"
)

// internalGroup is the group of all internal users. The audit policy matches on it.
const internalGroup = "system:tripod:internal"

// internalUsers authenticates clients of this process that act under a name of their own. Impersonation would not do:
// audit policies match the authenticated user, which would still be system:apiserver.
type internalUsers struct {
	secret string // never leaves the process
}

func newInternalUsers() internalUsers { return internalUsers{secret: rand.Text()} }

func (u internalUsers) token(name string) string { return u.secret + name }

// wrapAuthenticator returns an authenticator that accepts the internal users' tokens and leaves all other requests to next.
func (u internalUsers) wrapAuthenticator(next authenticator.Request) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		token, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		n := len(u.secret)
		if len(token) <= n || subtle.ConstantTimeCompare([]byte(token[:n]), []byte(u.secret)) != 1 {
			return next.AuthenticateRequest(r)
		}
		return &authenticator.Response{User: &user.DefaultInfo{Name: token[n:], Groups: []string{internalGroup, user.SystemPrivilegedGroup, user.AllAuthenticated}}}, true, nil
	})
}

// LoopbackConfigAs is like LoopbackConfig, but the client's requests are made, and audited, as the user name.
func (s *Server) LoopbackConfigAs(name string) *rest.Config {
	c := s.LoopbackConfig()
	c.BearerToken = s.internal.token(name)
	return c
}
