package revocation

import (
	"context"
	"crypto/x509"
	"log/slog"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
)

const (
	observerQueue  = 256
	observeTimeout = 10 * time.Second
	// internalPrefix begins the names of the short-lived certificates with which a peer probes itself.
	internalPrefix = "system:tripod:"
)

// Observer records the certificates that were signed without the ledger, when they are used: those from an earlier
// release, and the peers' own kubeconfigs. One that it misses is recorded at its next connection.
type Observer struct{ seen chan *x509.Certificate }

// NewObserver returns an Observer for Service.
func NewObserver() Observer { return Observer{make(chan *x509.Certificate, observerQueue)} }

// Observe takes a certificate that the API server has accepted. It never blocks.
func (o Observer) Observe(c *x509.Certificate) {
	if user := c.Subject.CommonName; credentials.IsNode(user) || strings.HasPrefix(user, internalPrefix) {
		return
	}
	select {
	case o.seen <- c:
	default:
	}
}

func (o Observer) run(ctx context.Context, ledger credentials.Ledger, log *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-o.seen:
			limited, cancel := context.WithTimeout(ctx, observeTimeout)
			if err := ledger.Observe(limited, c); err != nil { // The status reports a store that takes no writes.
				log.Debug("cannot record a client certificate", "user", c.Subject.CommonName, "error", err)
			}
			cancel()
		}
	}
}
