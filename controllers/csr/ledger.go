package csr

import (
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"strings"

	certv1 "k8s.io/api/certificates/v1"
	userinfo "k8s.io/apiserver/pkg/authentication/user"
)

// ErrRefused is wrapped by an error of Ledger.Sign that a retry cannot change.
var ErrRefused = errors.New("the request cannot be signed")

// Ledger records client certificates, and knows which of them are revoked.
type Ledger interface {
	// Sign calls sign with the groups that the certificate must have, and records the result.
	Sign(ctx context.Context, r ClientRequest, sign func(groups []string) ([]byte, error)) ([]byte, error)
	// NodeHistory returns what is known of a node name.
	NodeHistory(ctx context.Context, node string) (NodeHistory, error)
}

// ClientRequest describes a request for a client certificate.
type ClientRequest struct {
	Subject
	// Address is that from which the request was created, or "".
	Address string
	// Requester is nil unless the request was created with a client certificate.
	Requester *Subject
}

// Subject is the identity in a client certificate.
type Subject struct {
	User   string
	Groups []string
}

// NodeHistory is what a Ledger knows of a node name.
type NodeHistory struct {
	Removed bool
	// Addresses are those from which the node's certificates were requested, without the revoked ones.
	Addresses []string
}

// issue signs a request, and records the certificate if it is a client's.
func (c *controller) issue(ctx context.Context, csr *certv1.CertificateSigningRequest, req *x509.CertificateRequest) ([]byte, error) {
	sign := func(groups []string) ([]byte, error) {
		withGroups := *req
		withGroups.Subject.Organization = groups
		return c.authority.sign(&withGroups, csr.Spec.Usages, c.authority.lifetime(csr.Spec.ExpirationSeconds), c.clock.Now())
	}
	if c.controlPlane.Ledger == nil || csr.Spec.SignerName == certv1.KubeletServingSignerName {
		return sign(req.Subject.Organization)
	}
	request := ClientRequest{Subject: Subject{req.Subject.CommonName, req.Subject.Organization}}
	if source, _ := c.controlPlane.requestSourceAddr(csr); source.IsValid() {
		request.Address = source.String()
	}
	if slices.ContainsFunc(csr.Spec.Extra[userinfo.CredentialIDKey], func(id string) bool { return strings.HasPrefix(id, "X509SHA256=") }) {
		request.Requester = &Subject{csr.Spec.Username, csr.Spec.Groups}
	}
	return c.controlPlane.Ledger.Sign(ctx, request, sign)
}
