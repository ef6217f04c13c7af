package service

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/transport"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/witness"
)

// witnessServer runs the node's witness as soon as it has a certificate, a state file and its port.
type witnessServer struct {
	settings    settings
	credentials *transport.Credentials
	client      *transport.Client
	announce    func(id string, port int)

	running atomic.Pointer[witness.Witness]
}

// ensureStarted starts the witness if it is not running. The witness stops when ctx ends.
func (s *witnessServer) ensureStarted(ctx context.Context) error {
	if s.running.Load() != nil || !s.credentials.CanServe() {
		return nil
	}
	w, err := witness.Open(filepath.Join(s.settings.StateDir, "fencing", "witness.json"), bootTime)
	if err != nil {
		return fmt.Errorf("this node cannot be a witness: %w: check the disk", err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(s.settings.Address, strconv.Itoa(s.settings.Port)))
	if err != nil {
		return fmt.Errorf("this node cannot be a witness: %w: free the port, or change fencing.port in noded.yaml", err)
	}
	server := s.credentials.NewServer(w.Handler())
	listener = tls.NewListener(listener, server.TLSConfig)
	go func() { _ = server.Serve(listener) }() // It retries temporary errors, and returns after Close.
	go func() {
		defer server.Close()
		repeat(ctx, fencing.RenewInterval, func() {
			if suspects := w.Suspects(); len(suspects) > 0 {
				go s.report(ctx, suspects)
			}
		})
	}()
	s.running.Store(w)
	s.announce(w.ID(), s.settings.Port)
	return nil
}

func (s *witnessServer) report(ctx context.Context, suspects []fencing.LeaseRef) {
	ctx, cancel := context.WithTimeout(ctx, fencing.SuspectAfter)
	defer cancel()
	s.client.ReportSuspects(ctx, fencing.SuspectReport{Leases: suspects})
}

func (s *witnessServer) inUse() bool {
	w := s.running.Load()
	return w != nil && w.InUse()
}
