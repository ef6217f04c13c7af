package enroll

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// PKIOptions are the flags of `controld init` for the cluster CA, the API certificate and the ServiceAccount key.
type PKIOptions struct {
	// CACertFiles hold the certificate that the site CA issued for the CSR of CreateCARequest, and its chain. Without
	// files, the cluster CA is self-signed.
	CACertFiles []string
	// APINames are extra DNS names and IP addresses for the API certificate.
	APINames []string
	// TokenAlgorithm signs ServiceAccount tokens: ES256 or RS256. Empty means ES256.
	TokenAlgorithm string
}

// pendingCAKeyPath is outside the PKI directory, which every attempt of init clears.
func pendingCAKeyPath(stateDir string) string { return filepath.Join(stateDir, "pending-ca.key") }

// CreateCARequest returns a PEM CSR for the CA of a cluster that this host is going to create. The key stays in the
// state directory, and later calls reuse it.
func CreateCARequest(stateDir, subject string) ([]byte, error) {
	return CreateCARequestWithKeyType(stateDir, subject, "")
}

// CreateCARequestWithKeyType is like CreateCARequest, with a key type of pki.CAKeyForRequest.
func CreateCARequestWithKeyType(stateDir, subject, keyType string) ([]byte, error) {
	switch _, err := peer.ReadIdentity(stateDir); {
	case err == nil:
		return nil, errors.New("this host is a peer of a cluster already: create the CSR with `controld certificates csr`")
	case errors.Is(err, fs.ErrPermission):
		return nil, errNotRoot
	case !errors.Is(err, peer.NoIdentity):
		return nil, err
	}
	key, err := os.ReadFile(pendingCAKeyPath(stateDir))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		pending := key
		if key, err = pki.CAKeyForRequest(keyType, pending, nil); err != nil && len(pending) > 0 {
			err = fmt.Errorf("%w, by deleting %s", err, pendingCAKeyPath(stateDir))
		}
	}
	if err != nil {
		return nil, err
	}
	csr, err := pki.NewCARequest(key, subject, 1)
	if err != nil {
		return nil, err
	}
	return csr, pki.WriteFile(pendingCAKeyPath(stateDir), key, 0o600)
}

func removePendingCAKey(stateDir string) error {
	if err := os.Remove(pendingCAKeyPath(stateDir)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// firstGeneration validates the options and creates the CAs of the new cluster in memory.
func (o PKIOptions) firstGeneration(stateDir string, now time.Time) (pki.Generation, error) {
	g, err := o.createCAs(stateDir, now)
	if err != nil {
		return g, err
	}
	if o.TokenAlgorithm == "" {
		return g, nil
	}
	err = g.Bundle.GenerateTokenKey(o.TokenAlgorithm)
	return g, err
}

func (o PKIOptions) createCAs(stateDir string, now time.Time) (g pki.Generation, err error) {
	names, err := pki.NormalizeAPINames(o.APINames)
	if err != nil {
		return g, fmt.Errorf("--api-name: %w", err)
	}
	key, err := os.ReadFile(pendingCAKeyPath(stateDir))
	switch noKey := errors.Is(err, fs.ErrNotExist); {
	case noKey && len(o.CACertFiles) == 0:
		g, err = pki.FirstGeneration(now)
		g.Bundle.APINames = names
		return g, err
	case noKey:
		return g, errors.New("this host has no key for --ca-cert: run `controld init --ca-csr FILE` here, and have the site CA sign that CSR")
	case err != nil:
		return g, err
	case len(o.CACertFiles) == 0:
		return g, fmt.Errorf("a CSR for the cluster CA is pending: give its certificate with --ca-cert, or delete %s to use a self-signed CA", pendingCAKeyPath(stateDir))
	}
	certs, err := pki.ReadCertFiles(o.CACertFiles)
	if err != nil {
		return g, err
	}
	return pki.FirstSiteGeneration(key, certs, names, now)
}

// checkRepeat returns an error if the existing cluster lacks something that the options ask for. It does not compare the
// CA certificate, which may have been renewed or rotated since.
func (o PKIOptions) checkRepeat(stateDir string) error {
	names, err := pki.NormalizeAPINames(o.APINames)
	if err != nil || len(names)+len(o.CACertFiles) == 0 && o.TokenAlgorithm == "" {
		return err
	}
	all, err := pki.Dir(filepath.Join(stateDir, "pki")).Generations()
	if err != nil {
		return err
	}
	if len(o.CACertFiles) > 0 && !all[0].UnderSiteCA() {
		return errors.New("the cluster exists already, but its CA is self-signed: `controld certificates csr` starts the move to a site CA")
	}
	if current := all[0].Bundle.TokenAlgorithm(); o.TokenAlgorithm != "" && o.TokenAlgorithm != current {
		return fmt.Errorf("the cluster exists already, but its ServiceAccount tokens use %s: change that with `controld certificates rotate --service-account-algorithm`", current)
	}
	for _, name := range names {
		if !slices.Contains(all[0].Bundle.APINames, name) {
			return fmt.Errorf("the cluster exists already, but its API certificate lacks %s: run `controld certificates names add %s`", name, name)
		}
	}
	return nil
}
