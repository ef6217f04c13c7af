package apiserver

import (
	"errors"
	"net/http"

	"k8s.io/apiserver/pkg/authentication/authenticator"

	"github.com/tripod-cluster/tripod/api/auth/noderevocation"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

var errNodeRevoked = errors.New("the node's certificate was revoked when its host was replaced: run `noded reset` there, and join again")

// rejectRevokedNodes keeps a replaced host from acting as its node if it returns. It reads the local replica.
func rejectRevokedNodes(next authenticator.Request, local *store.Store) authenticator.Request {
	stored := records.Store{Local: local}
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		response, ok, err := next.AuthenticateRequest(r)
		if !ok || r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
			return response, ok, err
		}
		certificate := r.TLS.PeerCertificates[0]
		name, isNode := hostapi.NodeName(certificate.Subject.CommonName, certificate.Subject.Organization)
		if !isNode {
			return response, ok, err
		}
		var revocation noderevocation.Revocation
		if _, err := stored.Get(noderevocation.Prefix+name, &revocation); err != nil {
			return nil, false, err
		}
		if revocation.Revokes(certificate) {
			return nil, false, errNodeRevoked
		}
		return response, ok, err
	})
}
