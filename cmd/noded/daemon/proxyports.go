package daemon

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/kube"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// proxyPort is one of kube-proxy's HTTP ports, which noded serves for compatibility.
type proxyPort struct {
	configKey, host string
	handler         http.Handler

	port int
	srv  *http.Server // nil while the port is closed
}

// serveProxyPorts serves the configured health and status ports. If another program uses a port, noded keeps running
// and retries until the port is free.
func serveProxyPorts(ctx context.Context, node *feature.Node, rules *dataplane.Dataplane, reloaded <-chan struct{}) {
	health := &proxyPort{configKey: "proxy.healthPort", handler: kube.Healthz(rules, func() *v1.Node {
		n, _ := node.Object()
		return n
	})}
	mux := http.NewServeMux()
	mux.HandleFunc("/proxyMode", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, rules.Mode()) })
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") })
	status := &proxyPort{configKey: "proxy.statusPort", host: "127.0.0.1", handler: mux}
	defer health.close()
	defer status.close()
	for {
		var retry <-chan time.Time
		cfg := node.Config().Proxy
		if cfg.Mode == modes.None { // the program that replaces kube-proxy may serve its ports
			cfg.HealthPort, cfg.StatusPort = 0, 0
		}
		for p, port := range map[*proxyPort]int{health: cfg.HealthPort, status: cfg.StatusPort} {
			alreadyTried := p.port == port
			err := p.open(port)
			if err != nil {
				retry = time.After(time.Second)
			}
			if err != nil && !alreadyTried {
				node.Log.Warn("cannot listen on a proxy port; retrying: find the program that uses it with `ss -ltnp`, or set the key to another port or to 0", "key", p.configKey, "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-reloaded:
		}
	}
}

// proxySettings implements kube.ProxySettings with the configuration that is in effect.
type proxySettings struct{ node *feature.Node }

func (s proxySettings) OtherProxy() bool { return s.node.Config().Proxy.Mode == modes.None }

func (s proxySettings) NodePortAddresses() []netip.Prefix {
	return PlaneOptions(s.node.Config(), nil, s.node.Log).NodePortAddresses
}

// open listens on port and closes any previous port. Port 0 disables the server.
func (p *proxyPort) open(port int) error {
	if p.port != port {
		p.close()
	}
	if p.port = port; port == 0 || p.srv != nil {
		return nil
	}
	l, err := net.Listen("tcp", net.JoinHostPort(p.host, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	p.srv = &http.Server{Handler: p.handler, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10}
	go p.srv.Serve(l)
	return nil
}

func (p *proxyPort) close() {
	if p.srv != nil {
		_ = p.srv.Close()
		p.srv = nil
	}
}
