package hostidentity

import (
	"context"
	"crypto/tls"
	"net"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	// cloneMarker replaces the recorded machine ID on a host that has seen the original peer running elsewhere.
	cloneMarker  = "clone"
	probeTimeout = 3 * time.Second
)

// OriginalAnswers reports whether a server with this peer's Raft ID listens at the peer's address. Call it before this
// host listens on the port. client is the TLS configuration for Raft connections.
func OriginalAnswers(ctx context.Context, id peer.Identity, port int, client *tls.Config) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: client.Clone()}
	dialer.Config.ServerName = id.ID
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(id.Address, strconv.Itoa(port)))
	if err != nil {
		return false
	}
	_ = conn.Close() // Only the handshake was needed.
	return true
}

// MarkClone makes Check fail until the operator deletes the record, so that the clone does not start while the original
// restarts.
func MarkClone(stateDir string) error {
	return pki.WriteFile(File(stateDir), []byte(cloneMarker+"\n"), 0o600)
}
