package pki

import (
	"os"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// APIServerSNI is the certificate for clients that ask for one of the extra DNS names in a cluster under a site CA.
// It has only those names, so that it satisfies the site's name constraints, and its chain always starts with the
// site's certificates. In other clusters it has no names and is never served. It exists anyway, because the API server
// reloads only the files that it found at startup.
func (d Dir) APIServerSNI() Files {
	return Files{Cert: d.file("apiserver-sni.crt"), Key: d.APIServer().Key}
}

func sniLeaf(dnsNames []string) Leaf {
	// The API server would match SNI against a common name that is a valid DNS name.
	return Leaf{CommonName: "Kubernetes API", Server: true, DNSNames: dnsNames, Backdate: peerCertBackdate}
}

// sniCert issues the certificate of Dir.APIServerSNI.
type sniCert struct {
	files Files
	ca    *Authority
	leaf  Leaf
}

func (d Dir) sniCert(ca *Authority, apiNames []string) *sniCert {
	var dnsNames []string
	if len(ca.Site) > 0 {
		dnsNames, _ = splitAPINames(apiNames)
	}
	return &sniCert{files: d.APIServerSNI(), ca: ca, leaf: sniLeaf(dnsNames)}
}

func (s *sniCert) issue(keyPEM []byte, now time.Time) (atomicfile.File, error) {
	key, err := ParseKey(keyPEM)
	if err != nil {
		return atomicfile.File{}, err
	}
	der, err := s.ca.sign(s.leaf, key.Public(), now)
	if err != nil {
		return atomicfile.File{}, err
	}
	chain, err := s.ca.siteFirstChain()
	return atomicfile.File{Path: s.files.Cert, Data: append(EncodeCert(der), chain...), Mode: 0o644}, err
}

// ensureSNICert covers the cases in which the certificate was not written together with its key: an upgrade, a crash and
// a change of the chain.
func (d Dir) ensureSNICert(apiNames []string, now time.Time) error {
	ca, err := d.Authority()
	if err != nil {
		return err
	}
	chain, err := ca.siteFirstChain()
	if err != nil {
		return err
	}
	sni := d.sniCert(ca, apiNames)
	// The API server needs the file even if the CA has expired or the clock is wrong.
	at := earlier(later(now, ca.Cert.NotBefore.Add(backdate)), ca.Cert.NotAfter.Add(-time.Hour))
	state, err := certSpec{leaf: sni.leaf, exactNames: true}.inspect(sni.files, ca, chain, at)
	if err != nil || state == certValid || state == certRenewalDue && !now.Equal(at) {
		return err
	}
	key, err := os.ReadFile(sni.files.Key)
	if err != nil {
		return err
	}
	f, err := sni.issue(key, at)
	if err != nil {
		return err
	}
	return WriteFile(f.Path, f.Data, f.Mode)
}
