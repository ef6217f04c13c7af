package csr

import (
	"crypto/x509"

	certv1 "k8s.io/api/certificates/v1"
)

// claimedAPIName returns a name or address of the API that the requested serving certificate would be valid for, or "".
// It always returns "" unless ProtectAPINames is set. Unlike automatic approval, it accepts the names of other Services,
// because operators request those from this signer for their webhooks.
func (cp ControlPlane) claimedAPIName(csr *certv1.CertificateSigningRequest, req *x509.CertificateRequest) (string, error) {
	if !cp.ProtectAPINames || csr.Spec.SignerName != certv1.KubeletServingSignerName {
		return "", nil
	}
	names := []string{"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"}
	if cp.VIP.IsValid() {
		names = append(names, cp.VIP.String())
	}
	for _, cidr := range cp.ServiceCIDRs {
		names = append(names, cidr.Masked().Addr().Next().String())
	}
	extra, err := cp.reservedAPINames()
	if err != nil {
		return "", err
	}
	names = append(names, extra...)
	cert := &x509.Certificate{IPAddresses: req.IPAddresses}
	for _, name := range req.DNSNames {
		cert.DNSNames = append(cert.DNSNames, canonicalName(name))
	}
	for _, name := range names {
		if cert.VerifyHostname(name) == nil {
			return name, nil
		}
	}
	return "", nil
}
