package authorities

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
)

var errUnderSiteCA = errors.New("the cluster CA is an intermediate of the site's CA: rotate it with `controld certificates csr` and `controld certificates import`, or leave the site's PKI with `controld certificates rotate --self-signed`")

// CARequest returns the document with a pending key for the next cluster CA, and a PEM CSR for that key. It reuses a
// key that is pending already, so that an earlier CSR stays valid. keyType is as for pki.CAKeyForRequest.
func CARequest(s Observation, subject, keyType string) (doc *seal.Contents, csr []byte, err error) {
	g := s.Document.Authorities[0]
	if g.NextCAKey, err = pki.CAKeyForRequest(keyType, g.NextCAKey, g.Bundle.CA.Key); err != nil {
		return nil, nil, err
	}
	if csr, err = g.NextCARequest(subject); err != nil {
		return nil, nil, err
	}
	return withNewest(s.Document, g), csr, nil
}

// CARequestCancellation returns the document without a pending key.
func CARequestCancellation(s Observation) (*seal.Contents, error) {
	g := s.Document.Authorities[0]
	g.NextCAKey = nil
	return withNewest(s.Document, g), nil
}

// SiteCertificateImport returns the document with the site's certificates. A certificate for the pending key creates
// the next CA generation. One for the current key replaces the current chain, so an import can be repeated.
func SiteCertificateImport(s Observation, certsPEM []byte) (*seal.Contents, error) {
	current := s.Document.Authorities[0]
	if len(current.NextCAKey) > 0 {
		next, err := current.NextSiteGeneration(certsPEM, s.Now)
		if err == nil {
			return withSuccessor(s.Document, next), nil
		}
		if !errors.Is(err, pki.ErrOtherKey) || !current.UnderSiteCA() {
			return nil, err
		}
	}
	if !current.UnderSiteCA() {
		return nil, errors.New("no CSR is pending: create one with `controld certificates csr`, and have the site CA sign it")
	}
	renewed, err := current.WithRenewedSiteChain(certsPEM, s.Now)
	if err != nil {
		return nil, err
	}
	return withNewest(s.Document, renewed), nil
}

// APINamesChange returns the document with extra API names added and removed. Both lists must be normalized.
func APINamesChange(s Observation, add, remove []string) (*seal.Contents, error) {
	g := s.Document.Authorities[0]
	names := slices.Concat(g.Bundle.APINames, add)
	for _, name := range remove {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("%s is not an extra name of the API: `controld certificates names` lists them", name)
		}
		names = slices.Delete(names, i, i+1)
	}
	var err error
	if g.Bundle.APINames, err = pki.NormalizeAPINames(names); err != nil {
		return nil, err
	}
	return withNewest(s.Document, g), g.CheckAPINames()
}

// withNewest returns a copy of doc in which g replaces the newest generation.
func withNewest(doc *seal.Contents, g pki.Generation) *seal.Contents {
	changed := *doc
	changed.Authorities = append([]pki.Generation{g}, doc.Authorities[1:]...)
	return &changed
}

// withSuccessor returns a copy of doc with next as its newest generation. A pending key is dropped, because its CSR has
// the number that next has taken.
func withSuccessor(doc *seal.Contents, next pki.Generation) *seal.Contents {
	changed := *doc
	changed.Authorities = append([]pki.Generation{next}, doc.Authorities...)
	changed.Authorities[1].NextCAKey = nil
	return &changed
}
