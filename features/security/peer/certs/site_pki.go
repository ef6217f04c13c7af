package certs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func (m *Manager) createCSR(ctx context.Context, o securityapi.CSROptions) (securityapi.PEMData, error) {
	var csr []byte
	err := m.Rotator.Change(ctx, func(s authorities.Observation) (doc *seal.Contents, err error) {
		if o.Renew {
			csr, err = s.Document.Authorities[0].RenewalRequest()
			return s.Document, err
		}
		doc, csr, err = authorities.CARequest(s, o.Subject, o.KeyType)
		return doc, err
	})
	return securityapi.PEMData{PEM: string(csr)}, err
}

func (m *Manager) importSiteCertificates(ctx context.Context, certs securityapi.PEMData) (struct{}, error) {
	return struct{}{}, m.startRotation(ctx, certs.TokenAlgorithm, func(s authorities.Observation) (*seal.Contents, error) {
		return authorities.SiteCertificateImport(s, []byte(certs.PEM))
	})
}

func (m *Manager) changeAPINames(ctx context.Context, change securityapi.APINamesChange) (struct{}, error) {
	add, addErr := pki.NormalizeAPINames(change.Add)
	remove, removeErr := pki.NormalizeAPINames(change.Remove)
	if err := errors.Join(addErr, removeErr); err != nil {
		return struct{}{}, err
	}
	if len(change.Remove) > 0 && len(remove) == 0 {
		return struct{}{}, errors.New("built-in names cannot be removed: `controld certificates names` lists the extra ones")
	}
	if err := m.checkNamesAreFree(ctx, add); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, m.Rotator.Change(ctx, func(s authorities.Observation) (*seal.Contents, error) {
		return authorities.APINamesChange(s, add, remove)
	})
}

func (m *Manager) checkNamesAreFree(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	client, err := m.API.Client()
	if err != nil {
		return err
	}
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list nodes: %w", err)
	}
	return rejectNamesOfNodes(names, nodes.Items, m.Raft.Members())
}

// rejectNamesOfNodes fails if a node reports one of the names. That node may have a certificate for the name already,
// and could not renew it. The signer exempts the peers' own names and addresses, so those are accepted.
func rejectNamesOfNodes(names []string, nodes []corev1.Node, peers []raftfsm.Member) error {
	for _, name := range names {
		if slices.ContainsFunc(peers, func(p raftfsm.Member) bool {
			return strings.EqualFold(p.Name, name) || hostport.Host(p.PeerAddr) == name
		}) {
			continue
		}
		matches := func(a corev1.NodeAddress) bool { return strings.EqualFold(a.Address, name) }
		for i := range nodes {
			if nodes[i].Name == name || slices.ContainsFunc(nodes[i].Status.Addresses, matches) {
				return fmt.Errorf("%s belongs to the node %s, which could then pose as the API: choose a name or address that no node uses", name, nodes[i].Name)
			}
		}
	}
	return nil
}

// describeSiteChain lists the site's certificates of a generation, starting with the cluster CA's.
func describeSiteChain(g pki.Generation) []peer.SiteCertificate {
	certs, _ := pki.ParseCerts(g.Bundle.CA.Site) // the chain was validated at import, so an error means that there is none
	var chain []peer.SiteCertificate
	for _, c := range certs {
		chain = append(chain, peer.SiteCertificate{Subject: pki.FormatName(c.Subject), Issuer: pki.FormatName(c.Issuer), Starts: c.NotBefore, Ends: c.NotAfter})
	}
	return chain
}
