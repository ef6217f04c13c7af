package node

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/tripod-cluster/tripod/dataplane/alive"
	"github.com/tripod-cluster/tripod/features/security/node/certs"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/server"
)

// KubeletAPI returns the feature that serves the kubelet API. If the configured address is lost, it listens on all
// addresses instead, and serves only the address update. starting is for the failure detectors of other nodes.
func (m *Manager) KubeletAPI(api *server.Server, certificates *certs.Manager, starting func() bool) feature.Feature {
	cfg, fallback := m.Node.Config(), m.lostListenAddress()
	listen := api.Listen
	serve := func(ctx context.Context, l net.Listener) error {
		return api.Run(ctx, alive.ReportStarting(l, starting))
	}
	if fallback {
		m.Node.Log.Warn("this host has lost the address in noded.yaml, so the kubelet API accepts only `controld readdress`", "ip", cfg.Address)
		listen = func() (net.Listener, error) { return net.Listen("tcp", ":"+strconv.Itoa(cfg.Port)) }
		serve = func(ctx context.Context, l net.Listener) error {
			s := NewFallbackServer(m.handler, certificates.Serving.Certificate, certificates.CAs.Roots)
			s.ErrorLog = slog.NewLogLogger(m.Node.Log.Handler(), slog.LevelDebug)
			defer context.AfterFunc(ctx, func() { _ = s.Close() })()
			return s.ServeTLS(l, "", "")
		}
	}
	f := feature.Server("node API", listen, serve)
	if cfg.Address != "" {
		f.Tasks = append(f.Tasks, feature.Task{Name: "listen address watch", Run: func(ctx context.Context) error { return m.watchListenAddress(ctx, fallback) }})
	}
	return f
}

// watchListenAddress returns feature.ErrRestart when the configured address of the kubelet API has disappeared or returned.
func (m *Manager) watchListenAddress(ctx context.Context, fallback bool) error {
	return m.Node.RestartOnChange(ctx, addressCheckInterval, "the listen address of the kubelet API", func() string {
		switch lost := m.lostListenAddress(); {
		case lost == fallback:
			return ""
		case lost:
			return "missing"
		}
		return "present"
	})
}

// lostListenAddress reports whether noded.yaml binds the kubelet API to a node IP that the host no longer has.
func (m *Manager) lostListenAddress() bool {
	cfg := m.Node.Config()
	address, err := netip.ParseAddr(cfg.Address)
	return err == nil && address.IsGlobalUnicast() && !IsLocalAddress(address) &&
		slices.Contains(bootstrap.Paths{Root: cfg.StateDir}.CertifiedAddresses(), address)
}
