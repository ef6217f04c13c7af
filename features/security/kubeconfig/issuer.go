package kubeconfig

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// daemonTimeout keeps a controld that hangs from blocking the administrator.
const daemonTimeout = 20 * time.Second

// issuer signs the certificates of kubeconfigs. renews is the subject of the certificate to replace, or nil.
type issuer interface {
	issue(l pki.Leaf, renews *credentials.Identity, now time.Time) (certPEM, keyPEM []byte, err error)
	// checkRevoked returns an error only if it knows that a certificate is revoked.
	checkRevoked(credentials.Identity) error
}

// localIssuer signs with the CA's files, and records nothing.
type localIssuer struct{ pki pki.Dir }

func (i localIssuer) issue(l pki.Leaf, _ *credentials.Identity, now time.Time) (certPEM, keyPEM []byte, err error) {
	ca, err := i.pki.Authority()
	if err != nil {
		return nil, nil, err
	}
	return ca.Issue(l, now)
}

func (localIssuer) checkRevoked(credentials.Identity) error { return nil }

// daemonIssuer has controld sign and record the certificates.
type daemonIssuer struct {
	ctx        context.Context
	daemon     hostapi.Target
	local      localIssuer
	unrecorded func(reason error)
}

// UseDaemon makes New and RenewUserFile get their certificates from controld, which records them and refuses to renew a
// revoked one. If controld cannot do that, an admin certificate is signed locally, and unrecorded gets the reason.
func (p *Peer) UseDaemon(ctx context.Context, daemon hostapi.Target, unrecorded func(reason error)) {
	p.issuer = daemonIssuer{ctx, daemon, localIssuer{p.pki}, unrecorded}
}

func (i daemonIssuer) call(ctx context.Context, request securityapi.IssueRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	return hostapi.Call(ctx, i.daemon, securityapi.IssueRoute, request)
}

func isRevoked(err error) bool {
	status, ok := errors.AsType[*hostapi.StatusError](err)
	return ok && status.Code == http.StatusForbidden
}

func (i daemonIssuer) checkRevoked(certificate credentials.Identity) error {
	_, err := i.call(hostapi.WithDryRun(i.ctx), securityapi.IssueRequest{Renews: &certificate})
	if isRevoked(err) {
		return err
	}
	return nil
}

func (i daemonIssuer) issue(l pki.Leaf, renews *credentials.Identity, now time.Time) (certPEM, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate a key: %w", err)
	}
	request := securityapi.IssueRequest{Identity: credentials.Identity{User: l.CommonName, Groups: l.Organizations}, Lifetime: l.Lifetime, Renews: renews}
	request.PublicKey, err = x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, nil, err
	}
	certPEM, err = i.call(i.ctx, request)
	switch {
	case isRevoked(err):
		return nil, nil, err
	case err != nil && worksOffline(request):
		i.unrecorded(err)
		return i.local.issue(l, renews, now)
	case err != nil:
		return nil, nil, fmt.Errorf("the cluster must record the certificate: %w", err)
	}
	keyPEM, err = pki.EncodeKey(key)
	return certPEM, keyPEM, err
}

// worksOffline reports whether this peer's files suffice for a request. The administrator needs a kubeconfig most during
// an outage. A renewal must not turn a certificate that may be revoked into one of the admin series.
func worksOffline(r securityapi.IssueRequest) bool {
	isAdmin := slices.Contains(r.Groups, admincredential.Group) || slices.Equal(r.Groups, []string{mastersGroup})
	return r.User == AdminUser && isAdmin && (r.Renews == nil || sameGroups(r.Renews.Groups, r.Groups))
}
