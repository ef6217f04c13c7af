package leader

import (
	"context"
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/controllers/csr"
)

// CSRLedger implements csr.Ledger, because a controller cannot reach the store itself.
type CSRLedger struct{ Ledger credentials.Ledger }

// Sign implements csr.Ledger.
func (l CSRLedger) Sign(ctx context.Context, r csr.ClientRequest, sign func(groups []string) ([]byte, error)) ([]byte, error) {
	request := credentials.Request{User: r.User, Groups: r.Groups, Source: credentials.FromCSR, Address: r.Address, Requester: (*credentials.Identity)(r.Requester)}
	certPEM, err := l.Ledger.Sign(ctx, request, sign)
	if errors.Is(err, credentials.ErrRevoked) || errors.Is(err, credentials.ErrReserved) {
		return nil, fmt.Errorf("%w: %w", csr.ErrRefused, err)
	}
	return certPEM, err
}

// NodeHistory implements csr.Ledger.
func (l CSRLedger) NodeHistory(ctx context.Context, node string) (history csr.NodeHistory, err error) {
	if err := l.Ledger.Records.ReadIndex(ctx); err != nil {
		return history, err
	}
	history.Removed, err = l.Ledger.WasRevoked(credentials.NodePrefix + node)
	if err != nil {
		return history, err
	}
	certificates, err := l.Ledger.CertificatesOf(credentials.NodePrefix + node)
	for _, c := range certificates {
		if credentials.Check(l.Ledger.Records, c.Identity) == nil {
			history.Addresses = append(history.Addresses, c.Address)
		}
	}
	return history, err
}
