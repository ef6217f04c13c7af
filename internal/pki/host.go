package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// Host holds the names and addresses in a peer's certificates.
type Host struct {
	Name      string   // the peer's name
	ID        string   // the peer's raft ID, in its peer certificate
	Addresses []net.IP // every address that a client may dial, including the virtual IP
	ServiceIP net.IP   // first address of the service CIDR
	// Hardened leaves system:masters out of the certificate with which the API server calls nodes.
	Hardened bool
}

const (
	// renewBefore is the remaining lifetime at which a certificate is renewed.
	renewBefore = LeafLifetime / 3
	// minExpiryExtension is how much later a renewed certificate must expire. In a CA's last months a renewal gains
	// nothing.
	minExpiryExtension = 24 * time.Hour
	// peerCertBackdate is how far a peer's certificates are backdated. They then work on a host that boots with a slow
	// clock, and on other hosts if they were issued under a fast clock.
	peerCertBackdate = 365 * 24 * time.Hour
)

// EnsureHost issues a peer's certificates if they are missing, lack a name or address in h, were not signed by the
// current CA, or have less than a third of their lifetime left. It returns the names of the certificates that it wrote.
//
// A time before the CA's creation must be wrong, so nothing is renewed by age then. If a CA has expired, its
// certificates are left unchanged, the others are still processed, and the error is ErrEnded. The exception is the Raft
// peer certificate, which is extended to the CA's expiry time. Peers verify it using Within, so that they can connect
// and rotate the CA.
func EnsureHost(d Dir, h Host, now time.Time) ([]string, error) {
	writeMu.Lock()
	defer writeMu.Unlock()
	if err := d.syncPEMFiles(now); err != nil {
		return nil, err
	}
	apiNames, err := d.APINames()
	if err != nil {
		return nil, err
	}
	var issued []string
	var expiredErr error
	for _, w := range h.certSpecs(apiNames...) {
		ca, err := d.readAuthority(w.authority)
		if err != nil {
			return issued, err
		}
		// If the clock is before the CA's creation, issue as of the creation time.
		at := later(now, ca.Cert.NotBefore.Add(backdate))
		if !now.Before(ca.Cert.NotAfter) {
			if expiredErr == nil { // keep one error, because the CAs of a generation expire together
				expiredErr = ca.ended(now)
			}
			if w.name != "peer" {
				continue
			}
			at = ca.Cert.NotAfter.Add(-time.Hour)
		}
		if w.name == "apiserver" {
			w.sni, w.exactNames = d.sniCert(ca, apiNames), d.managesAPINames()
		}
		written, err := w.ensure(d.keyPairFiles(w.name), ca, at, now)
		if err != nil {
			return issued, err
		}
		if written {
			issued = append(issued, w.name)
		}
	}
	sniErr := d.ensureSNICert(apiNames, now)
	return issued, cmp.Or(expiredErr, sniErr)
}

type certSpec struct {
	authority, name string
	leaf            Leaf
	chain           func(*Authority) ([]byte, error) // nil means Authority.Chain
	exactNames      bool                             // whether a certificate with additional names is replaced
	exactGroups     bool                             // whether a certificate with other organizations is replaced
	sni             *sniCert                         // a second certificate for the same key, or nil
}

// ensure writes the certificate, as of the time at, unless the one in f is still good.
func (w certSpec) ensure(f Files, ca *Authority, at, now time.Time) (written bool, err error) {
	chain := ca.Chain()
	if w.chain != nil {
		if chain, err = w.chain(ca); err != nil {
			return false, err
		}
	}
	switch s, err := w.inspect(f, ca, chain, at); {
	case err != nil, s == certValid, s == certRenewalDue && now.Before(at):
		return false, err
	case s == certChainOutdated:
		return true, updateChain(f, chain)
	}
	return true, w.issue(f, ca, chain, at)
}

// certSpecs lists the certificates that a peer needs.
func (h Host) certSpecs(apiNames ...string) []certSpec {
	extraDNS, extraIPs := splitAPINames(apiNames)
	ips := append(slices.Clone(h.Addresses), net.IPv4(127, 0, 0, 1).To4(), net.IPv6loopback)
	dns := []string{h.Name, "localhost"}
	var kubeletClientGroups []string
	if !h.Hardened {
		kubeletClientGroups = []string{"system:masters"}
	}
	return []certSpec{
		{authority: "ca", name: "apiserver", chain: (*Authority).apiChain, leaf: Leaf{CommonName: "kube-apiserver", Server: true,
			DNSNames: slices.Concat(serviceNames, dns, extraDNS),
			IPs:      slices.Concat([]net.IP{h.ServiceIP}, ips, extraIPs)}},
		{authority: "ca", name: "apiserver-kubelet-client", exactGroups: true, leaf: Leaf{CommonName: "kube-apiserver-kubelet-client", Organizations: kubeletClientGroups, Client: true}},
		{authority: "front-proxy-ca", name: "front-proxy-client", leaf: Leaf{CommonName: "front-proxy-client", Client: true}},
		{authority: "peer-ca", name: "peer", leaf: Leaf{CommonName: h.ID, Server: true, Client: true, DNSNames: []string{h.ID, h.Name}, IPs: ips}},
		{authority: "etcd/ca", name: "etcd/server", leaf: Leaf{CommonName: h.Name, Server: true, Client: true, DNSNames: dns, IPs: ips}},
		{authority: "etcd/ca", name: "etcd/client", leaf: Leaf{CommonName: "root", Client: true}},
	}
}

func (w certSpec) issue(f Files, ca *Authority, chain []byte, now time.Time) error {
	l := w.leaf
	l.Backdate = peerCertBackdate
	cert, key, err := ca.Issue(l, now)
	if err != nil {
		return err
	}
	cert = append(bytes.TrimSuffix(cert, ca.Chain()), chain...)
	if err := os.MkdirAll(filepath.Dir(f.Key), 0o700); err != nil {
		return fmt.Errorf("make the directory of certificates: %w", err)
	}
	files := []atomicfile.File{{Path: f.Key, Data: key, Mode: 0o600}, {Path: f.Cert, Data: cert, Mode: 0o644}}
	if w.sni != nil {
		second, err := w.sni.issue(key, now)
		if err != nil {
			return err
		}
		files = append(files, second)
	}
	// The Kubernetes libraries reload both files when either one changes.
	return atomicfile.WriteTogether(files...)
}

// updateChain replaces the chain that follows a certificate.
func updateChain(f Files, chain []byte) error {
	b, err := os.ReadFile(f.Cert)
	if err != nil {
		return err
	}
	c, err := ParseCert(b)
	if err != nil {
		return err
	}
	return WriteFile(f.Cert, append(EncodeCert(c.Raw), chain...), 0o644)
}

// certState is the result of inspecting a certificate on disk.
type certState int

const (
	certUnusable      certState = iota // missing, corrupt, for other names, or from another CA
	certRenewalDue                     // expired, due for renewal, or not yet valid
	certChainOutdated                  // valid, but the CA chain has changed
	certValid
)

func (w certSpec) inspect(f Files, ca *Authority, chain []byte, now time.Time) (certState, error) {
	l := w.leaf
	for _, p := range []string{f.Cert, f.Key} {
		if ok, err := exists(p); err != nil || !ok {
			return certUnusable, err
		}
	}
	certPEM, err := os.ReadFile(f.Cert)
	if err != nil {
		return certUnusable, err
	}
	keyPEM, err := os.ReadFile(f.Key)
	if err != nil {
		return certUnusable, err
	}
	c, err := ParseCert(certPEM)
	if err != nil {
		return certUnusable, nil //nolint:nilerr // a corrupt file is reissued
	}
	k, err := ParseKey(keyPEM)
	if err != nil {
		return certUnusable, nil //nolint:nilerr // a corrupt file is reissued
	}
	if pub, ok := k.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !pub.Equal(c.PublicKey) {
		return certUnusable, nil // an interrupted write left a key that does not match
	}
	if c.CheckSignatureFrom(ca.Cert) != nil || c.Subject.CommonName != l.CommonName {
		return certUnusable, nil
	}
	if w.exactGroups && !slices.Equal(c.Subject.Organization, l.Organizations) {
		return certUnusable, nil
	}
	if w.exactNames && hasOtherNames(c, l) {
		return certUnusable, nil
	}
	for _, n := range l.DNSNames {
		if !slices.Contains(c.DNSNames, n) {
			return certUnusable, nil
		}
	}
	for _, ip := range l.IPs {
		if ip != nil && !slices.ContainsFunc(c.IPAddresses, ip.Equal) {
			return certUnusable, nil
		}
	}
	gain := earlier(now.Add(LeafLifetime), ca.Cert.NotAfter).Sub(c.NotAfter)
	switch {
	case now.Before(c.NotBefore), c.NotAfter.Sub(now) < renewBefore && gain > minExpiryExtension:
		return certRenewalDue, nil
	case !bytes.Equal(certPEM, append(EncodeCert(c.Raw), chain...)):
		return certChainOutdated, nil
	}
	return certValid, nil
}
