package certs

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// startRotation applies an operator's change that may add a CA generation. Automatic rotations are never refused.
func (m *Manager) startRotation(ctx context.Context, tokenAlgorithm string, change documentChange) error {
	change = withTokenAlgorithm(tokenAlgorithm, change)
	return m.Operations.Admit(ctx, operation.CARotation, func(ctx context.Context) error { return m.Rotator.Change(ctx, change) })
}

// Unfinished is the operations.Source of CA rotations. A rotation lasts until every host has new certificates.
func (m *Manager) Unfinished(context.Context) (found []operation.Status, _ error) {
	doc, err := m.Rotator.Document()
	if err != nil || doc == nil {
		return nil, err
	}
	newest := doc.Authorities[0]
	if len(newest.NextCAKey) > 0 {
		found = append(found, operation.Status{
			Kind: operation.CARotation, State: operation.Planned, Progress: "the site CA has yet to sign the CSR", Cancel: "controld certificates csr --cancel",
		})
	}
	if len(doc.Authorities) == 1 {
		return found, nil
	}
	isOld := func(c pki.Certificate) bool { return c.Generation < newest.Number }
	var pending []string
	reports, err := m.Rotator.Reports()
	for _, r := range reports {
		if slices.ContainsFunc(r.Certificates, isOld) {
			pending = append(pending, "peer "+r.Name)
		}
	}
	for _, node := range m.API.CachedNodes() {
		var certificates []pki.Certificate
		if json.Unmarshal([]byte(node.Annotations[pki.CertificatesAnnotation]), &certificates) == nil && slices.ContainsFunc(certificates, isOld) {
			pending = append(pending, "node "+node.Name)
		}
	}
	if slices.Sort(pending); len(pending) > 0 {
		found = append(found, operation.Status{Kind: operation.CARotation, State: operation.Waiting, Progress: operation.Remaining(pending)})
	}
	return found, err
}
