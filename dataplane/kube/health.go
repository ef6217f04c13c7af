package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
)

// healthServers answer the health check node ports of Services with external traffic policy Local, so that a load
// balancer sends connections only to nodes that have an endpoint. Answer and headers are kube-proxy's (KEP-3458).
type healthServers struct {
	sink Sink
	log  *slog.Logger
	// ranges returns the ranges of the addresses that have node ports. None, or a nil function, means all.
	ranges func() []netip.Prefix

	mu   sync.Mutex
	open map[string]*healthServer // by namespace/name
}

type healthServer struct {
	key   string
	port  uint16
	sink  Sink
	local int // guarded by healthServers.mu
	srv   *http.Server
	all   *healthServers
}

func newHealthServers(sink Sink, log *slog.Logger) *healthServers {
	return &healthServers{sink: sink, log: log, open: map[string]*healthServer{}}
}

// update opens, moves, refreshes or closes the server of one Service.
func (h *healthServers) update(key string, ports []*dataplane.Service) {
	var port uint16
	local := map[dataplane.Family]map[string]bool{dataplane.IPv4: {}, dataplane.IPv6: {}}
	for _, s := range ports {
		if s.HealthCheckNodePort == 0 {
			continue
		}
		port = s.HealthCheckNodePort
		for _, e := range s.Endpoints { // not one that is leaving: new connections would end with it
			if e.Local && e.Ready {
				local[dataplane.FamilyOf(e.Addr.Addr())][e.Addr.Addr().String()] = true
			}
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	srv := h.open[key]
	if srv != nil && srv.port != port {
		_ = srv.srv.Close()
		delete(h.open, key)
		srv = nil
	}
	if port == 0 {
		return
	}
	if srv == nil {
		srv = &healthServer{key: key, port: port, sink: h.sink, all: h}
		srv.srv = &http.Server{Handler: srv, ReadHeaderTimeout: 10 * time.Second}
		h.open[key] = srv
		if err := srv.listen(); err != nil {
			h.log.Warn("cannot open the health check node port; load balancers consider this node unhealthy until the port is free", "service", key, "port", port, "err", err)
		}
	}
	srv.local = max(len(local[dataplane.IPv4]), len(local[dataplane.IPv6])) // a pod with both counts once
}

// reopenEvery is how often a port that is taken is tried.
const reopenEvery = time.Second

// listen opens the port, or goes on trying while the Service has it: that may not change for months. all.mu is held.
func (s *healthServer) listen() error {
	l, err := net.Listen("tcp", fmt.Sprintf(":%d", s.port))
	if err == nil {
		go func() { _ = s.srv.Serve(nodePortListener{l, s.all.ranges}) }()
		return nil
	}
	time.AfterFunc(reopenEvery, func() {
		s.all.mu.Lock()
		defer s.all.mu.Unlock()
		if s.all.open[s.key] == s {
			_ = s.listen() // it was said
		}
	})
	return err
}

// nodePortListener closes connections to those of the host's addresses that have no node ports. Binding to the others
// would have to follow the addresses as they come and go.
type nodePortListener struct {
	net.Listener
	ranges func() []netip.Prefix
}

func (l nodePortListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.ranges == nil {
			return c, err
		}
		local, ranges := c.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap(), l.ranges()
		if len(ranges) == 0 || slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(local) }) {
			return c, nil
		}
		_ = c.Close()
	}
}

func (h *healthServers) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, s := range h.open {
		if s.srv.Shutdown(ctx) != nil {
			_ = s.srv.Close()
		}
	}
	h.open = map[string]*healthServer{}
}

func (s *healthServer) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	s.all.mu.Lock()
	n := s.local
	s.all.mu.Unlock()
	healthy := s.sink.Healthy() == nil
	namespace, name, _ := strings.Cut(s.key, "/")
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("X-Load-Balancing-Endpoint-Weight", strconv.Itoa(n))
	if n == 0 || !healthy {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{
		"service":             map[string]string{"namespace": namespace, "name": name},
		"localEndpoints":      n,
		"serviceProxyHealthy": healthy,
	})
}
