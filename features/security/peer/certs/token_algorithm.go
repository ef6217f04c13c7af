package certs

import (
	"fmt"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
)

type documentChange = func(authorities.Observation) (*seal.Contents, error)

// withTokenAlgorithm sets the algorithm of the ServiceAccount key in the generation that change adds. An empty algorithm
// keeps the current one.
func withTokenAlgorithm(algorithm string, change documentChange) documentChange {
	return func(s authorities.Observation) (*seal.Contents, error) {
		doc, err := change(s)
		if err != nil || algorithm == "" || algorithm == doc.Authorities[0].Bundle.TokenAlgorithm() {
			return doc, err
		}
		newest := doc.Authorities[0]
		if err := newest.Bundle.GenerateTokenKey(algorithm); err != nil {
			return nil, err
		}
		switch {
		case newest.Number > s.Document.Authorities[0].Number:
			doc.Authorities[0] = newest
			return doc, nil
		case newest.UnderSiteCA():
			return nil, fmt.Errorf("the change to %s needs a rotation, but the certificate is for the current key: create a new CSR with `controld certificates csr`", algorithm)
		}
		return nil, fmt.Errorf("the change to %s needs a new rotation, but one began within the last hour: wait, or run `controld certificates retire` first", algorithm)
	}
}
