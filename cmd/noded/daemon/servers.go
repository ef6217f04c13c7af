package daemon

import (
	"context"
	"fmt"
	"net"

	"github.com/tripod-cluster/tripod/features/security/node/hardening"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/server"
)

// servers returns the features that serve the kubelet API, the health port and the status socket.
func (d *daemon) servers(routes []hostapi.Handler) (feature.List, error) {
	cfg := d.node.Config()
	api, err := server.New(server.Config{
		NodeName: d.node.Name, Address: cfg.APIAddress(), Pods: d.agent.Pods(), Client: d.api.dedicated.accessReviews, TokenClient: d.api.dedicated.tokenReviews,
		Certificate: d.certs.Serving.Certificate, ClientCAs: d.certs.CAs.Roots,
		Healthy: d.agent.Healthy, Gatherer: d.metrics, StateDir: cfg.StateDir, Routes: routes, Logger: d.node.Log,
		DisableSystemLogs: !cfg.EnableSystemLogHandler, SystemLogQuery: cfg.EnableSystemLogQuery, Security: d.security,
		Configz: func() any {
			return hardening.WithProfile(d.node.Config(), d.security).Configz(string(d.agent.CgroupDriver()), d.agent.PodLogsDir())
		},
	})
	if err != nil {
		return nil, err
	}
	listenHealth := func() (net.Listener, error) {
		l, err := net.Listen("tcp", cfg.HealthAddress())
		if err != nil {
			return nil, fmt.Errorf("health address: %w: another program has this port; find it with `ss -ltnp`, or set healthPort", err)
		}
		return l, nil
	}
	listenStatus := func() (net.Listener, error) { return hostapi.ListenSocket(StatusSocket, 0o700) }
	serveStatus := func(ctx context.Context, l net.Listener) error {
		return hostapi.Serve(ctx, l, hostapi.NewMux(hostapi.NodeSocket, routes))
	}
	return feature.List{
		d.addresses.KubeletAPI(api, d.certs, d.startup.inProgress),
		feature.Server("health", listenHealth, api.RunHealth),
		feature.Server("status", listenStatus, serveStatus),
	}, nil
}
