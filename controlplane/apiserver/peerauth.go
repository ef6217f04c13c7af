package apiserver

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"slices"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	x509request "k8s.io/apiserver/pkg/authentication/request/x509"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/dynamiccertificates"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// peerUserPrefix, followed by the Raft ID, is the user name of a peer.
const peerUserPrefix = "system:tripod:peer:"

// peerUser is a user who presented a certificate of the peer CA. The Go type is the proof: impersonation, tokens and
// certificates of the cluster CA can produce any name and group, but not a value of this type.
type peerUser struct{ user.DefaultInfo }

// IsPeer reports whether a request that has passed the API server's authentication was made with a peer's Raft
// certificate. No Kubernetes API signs with that CA.
func IsPeer(r *http.Request) bool {
	u, _ := request.UserFrom(r.Context())
	_, ok := u.(*peerUser)
	return ok
}

// PeersOnly returns a handler that refuses every request for which IsPeer is false, whatever RBAC allows.
func PeersOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !IsPeer(r) {
			http.Error(w, "this route is only for control-plane peers", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// authenticatePeers makes the server accept certificates of the peer CA. The server also names that CA in the TLS
// handshake, which tells other peers that they can present their Raft certificate.
func authenticatePeers(c *genericapiserver.Config, dir pki.Dir) error {
	ca, err := dynamiccertificates.NewDynamicCAContentFromFile("peer-ca", dir.PeerCACert())
	if err != nil {
		return fmt.Errorf("read the peer CA: %w", err)
	}
	// The server reloads the members of this union when their files change.
	c.SecureServing.ClientCA = dynamiccertificates.NewUnionCAContentProvider(c.SecureServing.ClientCA, ca)
	peers, next := x509request.NewDynamic(ca.VerifyOptions, x509request.UserConversionFunc(newPeerUser)), c.Authentication.Authenticator
	c.Authentication.Authenticator = authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		// A Raft certificate is also a server certificate. Checking that first spares other clients a chain verification.
		if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 && slices.Contains(r.TLS.PeerCertificates[0].ExtKeyUsage, x509.ExtKeyUsageServerAuth) {
			if response, ok, _ := peers.AuthenticateRequest(r); ok {
				return response, true, nil
			}
		}
		return next.AuthenticateRequest(r)
	})
	return nil
}

// newPeerUser exempts a peer from RBAC, because the same certificate already lets it write to the store through Raft.
func newPeerUser(chain []*x509.Certificate) (*authenticator.Response, bool, error) {
	info := user.DefaultInfo{Name: peerUserPrefix + chain[0].Subject.CommonName, Groups: []string{user.SystemPrivilegedGroup, user.AllAuthenticated}}
	return &authenticator.Response{User: &peerUser{info}}, true, nil
}
