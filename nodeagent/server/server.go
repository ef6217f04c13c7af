package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	internalapi "k8s.io/cri-api/pkg/apis"

	"github.com/tripod-cluster/tripod/api/auth/operationsauth"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/stats"
)

// Pods is what the server must know of the node's pods; nodeagent's PodSource
// is one.
type Pods interface {
	PodByName(namespace, name string) (*v1.Pod, bool)
	AllPods() []*v1.Pod
	SandboxID(ctx context.Context, pod *v1.Pod) (string, error)
	Runtime() internalapi.RuntimeService
	Measure(ctx context.Context, want stats.Options) (*stats.Node, error)
	Probes() prometheus.Collector
}

// Config is what New needs.
type Config struct {
	NodeName string
	Address  string // default :10250
	Pods     Pods
	Client   kubernetes.Interface // asked for TokenReviews and SubjectAccessReviews
	// TokenClient, if set, is asked for the TokenReviews instead. Anybody who reaches the port can cause those, so it
	// should share its rate limiter with nothing else.
	TokenClient kubernetes.Interface

	// Certificate gives the serving certificate of a new connection.
	Certificate func() (*tls.Certificate, error)
	ClientCAs   func() *x509.CertPool // verify client certificates; asked for each

	Healthy  func() error        // nil when the sync loop lives
	Configz  func() any          // the effective configuration, without secrets
	Gatherer prometheus.Gatherer // what /metrics shows
	LogDir   string              // served read-only under /logs/; default /var/log
	StateDir string              // checkpoints go below it; default /var/lib/noded
	// Handlers serve what others have on this node, by path. Who may ask is decided here, as for all paths.
	Handlers map[string]http.Handler
	// Routes are noded's own routes. Those of other listeners than hostapi.KubeletAPI are ignored.
	Routes []hostapi.Handler

	DisableSystemLogs bool              // /logs/ is not served
	SystemLogQuery    bool              // /logs/?query= reads the journal
	Security          security.Settings // selects the TLS versions and cipher suites

	Logger *slog.Logger
}

// Server serves the node's API.
type Server struct {
	cfg  Config
	log  *slog.Logger
	auth *authenticator
	az   *authorizer
	mux  *http.ServeMux

	started time.Time

	checkpointing chan struct{} // full while one is written
	logQueries    chan struct{} // has an element for each running log query
}

// New checks the configuration and makes a Server that is not serving yet.
func New(cfg Config) (*Server, error) {
	switch {
	case cfg.NodeName == "":
		return nil, errors.New("node API: no node name given")
	case cfg.Pods == nil || cfg.Client == nil || cfg.Certificate == nil || cfg.ClientCAs == nil:
		return nil, errors.New("node API: Pods, Client, Certificate and ClientCAs are required")
	}
	for _, route := range cfg.Routes {
		if route.Listener&hostapi.KubeletAPI != 0 && route.Caller != callerOf(route.Path) {
			return nil, fmt.Errorf("node API: the route %s has the wrong caller: paths below %s are for peers, and all others for authorized users", route.Pattern(), operationsauth.PathPrefix)
		}
	}
	if cfg.Address == "" {
		cfg.Address = ":10250"
	}
	if cfg.Healthy == nil {
		cfg.Healthy = func() error { return nil }
	}
	if cfg.Configz == nil {
		cfg.Configz = func() any { return struct{}{} }
	}
	if cfg.Gatherer == nil {
		cfg.Gatherer = prometheus.DefaultGatherer
	}
	if cfg.LogDir == "" {
		cfg.LogDir = "/var/log"
	}
	if cfg.StateDir == "" {
		cfg.StateDir = "/var/lib/noded"
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.TokenClient == nil {
		cfg.TokenClient = cfg.Client
	}
	s := &Server{cfg: cfg, log: cfg.Logger, auth: newAuthenticator(cfg.ClientCAs, cfg.TokenClient), az: newAuthorizer(cfg.Client, cfg.NodeName), checkpointing: make(chan struct{}, 1)}
	s.logQueries = make(chan struct{}, maxLogQueries)
	s.started = time.Now()
	s.routes()
	return s, nil
}

func (s *Server) routes() {
	m := hostapi.NewMux(hostapi.KubeletAPI, s.cfg.Routes)
	for _, p := range []string{"/exec", "/attach", "/portForward"} {
		h := map[string]http.HandlerFunc{"/exec": s.exec, "/attach": s.attach, "/portForward": s.portForward}[p]
		tail := "/{container}"
		if p == "/portForward" {
			tail = ""
		}
		for _, method := range []string{"GET ", "POST "} {
			m.HandleFunc(method+p+"/{namespace}/{pod}"+tail, h)
			m.HandleFunc(method+p+"/{namespace}/{pod}/{uid}"+tail, h)
		}
	}
	m.HandleFunc("POST /run/{namespace}/{pod}/{container}", s.run)
	m.HandleFunc("POST /run/{namespace}/{pod}/{uid}/{container}", s.run)
	m.HandleFunc("POST /checkpoint/{namespace}/{pod}/{container}", s.handleCheckpoint)
	m.HandleFunc("GET /containerLogs/{namespace}/{pod}/{container}", s.containerLogs)
	m.HandleFunc("GET /pods", s.pods)
	m.HandleFunc("GET /pods/", s.pods)
	m.HandleFunc("GET /runningpods/", s.runningPods)
	s.metricsRoutes(m)
	m.HandleFunc("GET /healthz", s.healthz)
	m.HandleFunc("GET /healthz/", s.healthz)
	m.HandleFunc("GET /configz", s.configz)
	m.HandleFunc("GET /statusz", s.statusz)
	if !s.cfg.DisableSystemLogs {
		m.Handle("GET /logs/", http.StripPrefix("/logs/", http.HandlerFunc(s.systemLogs)))
	}
	for path, h := range s.cfg.Handlers {
		m.Handle(path, h)
	}
	s.mux = m
}

// callerOf decides by the path's prefix, so that a peer learns without a quorum that this release lacks a route.
func callerOf(path string) hostapi.Caller {
	if operationsauth.IsRoute(path) {
		return hostapi.Peers
	}
	return hostapi.Authorized
}

// Handler is the whole API with authentication and authorization.
func (s *Server) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if callerOf(r.URL.Path) == hostapi.Peers {
			s.serveOperations(w, r)
			return
		}
		user, err := s.auth.authenticate(r)
		if errors.Is(err, errTooManyReviews) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, err.Error(), http.StatusTooManyRequests)
			return
		}
		if err != nil {
			s.log.Debug("node API: caller refused", "path", r.URL.Path, "remote", r.RemoteAddr, "err", err)
			http.Error(w, "Unauthorized", http.StatusUnauthorized)
			return
		}
		ok, reason, err := s.az.allowed(r.Context(), user, r)
		switch {
		case err != nil:
			s.log.Error("node API: authorization check failed", "user", user.Name, "path", r.URL.Path, "err", err)
			http.Error(w, "authorization error: "+err.Error(), http.StatusInternalServerError)
			return
		case !ok:
			http.Error(w, reason, http.StatusForbidden)
			return
		}
		if user.recheck != 0 {
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			go s.closeWhenDenied(ctx, user, r.Clone(ctx))
		}
		s.mux.ServeHTTP(w, r)
	})
}

// serveOperations admits only peers, and does not contact the API server.
func (s *Server) serveOperations(w http.ResponseWriter, r *http.Request) {
	if r.TLS == nil || !operationsauth.IsPeer(r.TLS.PeerCertificates, s.cfg.ClientCAs()) {
		http.Error(w, "Unauthorized: this route requires a valid operations certificate of a control-plane peer", http.StatusUnauthorized)
		return
	}
	s.mux.ServeHTTP(w, r)
}

// HealthHandler answers /healthz alone, to anybody who reaches it.
func (s *Server) HealthHandler() http.Handler {
	m := http.NewServeMux()
	m.HandleFunc("GET /healthz", s.healthz)
	return m
}

// Listen takes the port, so that a port in use is known before anything runs.
func (s *Server) Listen() (net.Listener, error) {
	l, err := net.Listen("tcp", s.cfg.Address)
	if err != nil {
		return nil, fmt.Errorf("node API: %w: another program has this port; find it with `ss -ltnp`", err)
	}
	return l, nil
}

// Run serves l until ctx ends, then closes every connection: streams end with
// the server, containers do not.
func (s *Server) Run(ctx context.Context, l net.Listener) error {
	s.cleanUpCheckpoints(ctx)
	srv := &http.Server{
		Handler:           s.Handler(),
		ConnContext:       withConn,
		ReadHeaderTimeout: 30 * time.Second,
		IdleTimeout:       2 * time.Minute,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		TLSConfig: &tls.Config{
			MinVersion:     tls.VersionTLS12,
			ClientAuth:     tls.RequestClientCert, // verified for each request, so that a stranger gets a readable 401
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.cfg.Certificate() },
		},
	}
	s.cfg.Security.RestrictTLS(srv.TLSConfig)
	return serve(ctx, func() error { return srv.ServeTLS(l, "", "") }, srv)
}

// RunHealth serves /healthz without TLS on l until ctx ends.
func (s *Server) RunHealth(ctx context.Context, l net.Listener) error {
	srv := &http.Server{Handler: s.HealthHandler(), ReadHeaderTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug)}
	return serve(ctx, func() error { return srv.Serve(l) }, srv)
}

func serve(ctx context.Context, run func() error, srv *http.Server) error {
	done := make(chan error, 1)
	go func() { done <- run() }()
	select {
	case err := <-done:
		return fmt.Errorf("node API: %w", err)
	case <-ctx.Done():
		srv.Close()
		<-done
		return nil
	}
}
