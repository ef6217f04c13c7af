package node

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// gatewayClient connects restic to the repositories that a peer serves. It has its own connections, so that uploads do not
// delay the node's heartbeat.
type gatewayClient struct {
	address          string
	transport        http.RoundTripper
	close            func()
	program, tempDir string
	log              *slog.Logger
}

func (m *Manager) newGatewayClient(gateway string) (*gatewayClient, error) {
	parsed, err := url.Parse(gateway)
	if err != nil || parsed.Scheme != "https" {
		return nil, fmt.Errorf("the job's gateway %q is not an HTTPS URL", gateway)
	}
	g := &gatewayClient{address: parsed.Host, tempDir: m.tempDir, log: m.log}
	if g.program, err = m.findRestic(); err != nil {
		return nil, err
	}
	g.transport, g.close, err = m.cfg.PeerTransport(g.address)
	return g, err
}

// leader returns the peer that has sent the job.
func (g *gatewayClient) leader() hostapi.Target {
	return hostapi.Endpoint{Client: &http.Client{Transport: g.transport}, URL: "https://" + g.address}
}

func (g *gatewayClient) repository(name string, password sitebackup.Secret) restic.Repository {
	target := &url.URL{Scheme: "https", Host: g.address, Path: sitebackup.GatewayPath + name}
	return restic.Repository{Program: g.program, Password: password, TempDir: g.tempDir, Handler: &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: g.transport,
		ErrorLog:  slog.NewLogLogger(g.log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, fmt.Sprintf("the node cannot reach the leader at %s: %v", g.address, err), http.StatusBadGateway)
		},
	}}
}
