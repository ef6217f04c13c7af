package clusterdns

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/internal/host/resolvconf"
)

const (
	maxChain  = 8               // names that lead to another one
	udpSize   = 4096            // bytes of the largest answer over UDP; the way is within the node
	firstList = 3 * time.Second // how long a question waits for the first list of Services
)

// Config is what New needs. Zero values take the default named.
type Config struct {
	Addr       netip.Addr     // required: IPv4; listened on, also before an interface has it
	Port       int            // default 53
	Domain     string         // required: of the cluster, such as cluster.local
	Ranges     []netip.Prefix // of pods and Services: their reverse names are asked of nobody else
	ResolvConf string         // with the host's name servers; default /etc/resolv.conf
	StateFile  string         // the last known state; "": it is not kept
	// Keep is given each socket that is opened, by the name udp or tcp, to hold it while
	// no server runs: questions then wait instead of being refused. Inherited are the
	// ones of an earlier server, bound to Addr; they stay open. Both are optional.
	Keep       func(name string, socket syscall.Conn)
	Inherited  map[string]*os.File
	Logger     *slog.Logger
	Registerer prometheus.Registerer // optional
}

// Server is the name server of a node. It is told of Services by Update and Ready,
// which one goroutine may call.
type Server struct {
	cfg     Config
	log     *slog.Logger
	zone    *Zone
	forward *forwarder
	routes  *router
	metrics *metrics
	coredns *corednsMetrics
	known   chan struct{}      // closed when there is a state to answer from
	loaded  map[[2]string]bool // namespace and name of what is known from the state file alone
	written uint64             // changes that are in the state file
	problem atomic.Pointer[error]
}

// New makes a server with the state that an earlier one kept. It listens when it runs.
func New(cfg Config) (*Server, error) {
	if !cfg.Addr.IsValid() || cfg.Domain == "" {
		return nil, fmt.Errorf("cluster DNS: address %q and domain %q: an address and a domain are required", cfg.Addr, cfg.Domain)
	}
	if cfg.Port == 0 {
		cfg.Port = 53
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	s := &Server{cfg: cfg, log: cfg.Logger, zone: NewZone(cfg.Domain, cfg.Ranges...), forward: newForwarder(cfg.Logger), known: make(chan struct{})}
	s.routes = &router{hostFiles: resolvconf.Host(cfg.ResolvConf), own: cfg.Addr}
	s.fail(errors.New("cluster DNS: not listening yet"))
	var err error
	if s.metrics, err = newMetrics(cfg.Registerer, s.zone); err != nil {
		return nil, fmt.Errorf("cluster DNS: %w", err)
	}
	if s.coredns, err = newCorednsMetrics(cfg.Registerer, s.routes); err != nil {
		return nil, fmt.Errorf("cluster DNS: %w", err)
	}
	s.load()
	return s, nil
}

// Configure replaces the cluster's DNS settings, which must be normalized. A change empties the cache.
func (s *Server) Configure(settings sitedns.Settings) { s.routes.configure(settings) }

// Settings returns the last argument of Configure.
func (s *Server) Settings() sitedns.Settings {
	s.routes.mu.Lock()
	defer s.routes.mu.Unlock()
	return s.routes.settings
}

// Upstreams returns the servers to which queries are forwarded now.
func (s *Server) Upstreams() (groups []upstreams.Group) {
	for _, g := range s.routes.current().groups {
		groups = append(groups, g.probeTarget())
	}
	return groups
}

// Update takes in a Service with its slices; svc nil: it is gone.
func (s *Server) Update(namespace, name string, svc *corev1.Service, slices []*discoveryv1.EndpointSlice) {
	delete(s.loaded, [2]string{namespace, name})
	if svc == nil {
		s.zone.Remove(namespace, name)
		return
	}
	s.zone.Set(translate(svc, slices))
}

// Ready says that all Services there are have been told of. What was only in the
// state that New found is forgotten.
func (s *Server) Ready() {
	for k := range s.loaded {
		s.zone.Remove(k[0], k[1])
	}
	s.loaded = nil
	s.know()
}

func (s *Server) know() {
	select {
	case <-s.known:
	default:
		close(s.known)
	}
}

// Healthy returns nil while the server answers, and otherwise what is wrong.
func (s *Server) Healthy() error {
	select {
	case <-s.known:
		if err := *s.problem.Load(); err != nil {
			return err
		}
		for _, g := range s.routes.current().groups {
			if err := g.problem(time.Now()); err != nil {
				return err
			}
		}
		return nil
	default:
		return errors.New("cluster DNS: waiting for the list of Services from the API")
	}
}

func (s *Server) fail(err error) { s.problem.Store(&err) }

// ServeDNS implements dns.Handler.
func (s *Server) ServeDNS(w dns.ResponseWriter, req *dns.Msg) {
	if len(req.Question) == 0 { // The header announced a question that the message lacks.
		_ = w.WriteMsg(new(dns.Msg).SetRcodeFormatError(req))
		return
	}
	began, proto := time.Now(), w.LocalAddr().Network()
	size := dns.MinMsgSize
	if proto == "tcp" {
		size = dns.MaxMsgSize
	}
	m := s.answer(context.Background(), req) // its parts have time limits of their own
	if o := req.IsEdns0(); o != nil {
		m.SetEdns0(udpSize, o.Do())
		if size == dns.MinMsgSize {
			size = min(int(o.UDPSize()), udpSize)
		}
	}
	m.Truncate(size)
	packed, err := m.Pack()
	s.coredns.observe(s.routes.current().domainOf(req.Question[0].Name), proto, req, m.Rcode, len(packed), time.Since(began))
	if err == nil {
		_, err = w.Write(packed)
	}
	if err != nil {
		s.log.Debug("cluster DNS: answer not sent", "to", w.RemoteAddr().String(), "err", err)
	}
}

// answer follows a question from name to name until there is an answer.
func (s *Server) answer(ctx context.Context, req *dns.Msg) *dns.Msg {
	m := new(dns.Msg).SetReply(req)
	m.RecursionAvailable = true
	if o := req.IsEdns0(); o != nil && o.Version() != 0 {
		m.Rcode = dns.RcodeBadVers
		return m
	}
	q := req.Question[0]
	if req.Opcode != dns.OpcodeQuery || q.Qclass != dns.ClassINET {
		m.Rcode = dns.RcodeNotImplemented
		return m
	}
	if !s.wait() {
		m.Rcode = dns.RcodeServerFailure
		s.metrics.count(cluster, m.Rcode)
		return m
	}
	for range maxChain {
		r, ours := s.zone.Answer(q)
		if !ours {
			s.outside(ctx, m, q, req)
			return m
		}
		m.Authoritative = true
		turn(r.Answer)
		m.Answer, m.Extra = append(m.Answer, r.Answer...), append(m.Extra, r.Extra...)
		if len(r.Answer) > 0 && q.Qtype != dns.TypeCNAME && q.Qtype != dns.TypeANY {
			if c, ok := r.Answer[0].(*dns.CNAME); ok {
				q.Name = c.Target
				continue
			}
		}
		if !r.Exists {
			m.Rcode = dns.RcodeNameError
		}
		if len(r.Answer) == 0 {
			m.Ns = []dns.RR{soa(r.Apex)}
		}
		s.metrics.count(cluster, m.Rcode)
		return m
	}
	m.Rcode = dns.RcodeServerFailure // names that lead to each other
	s.metrics.count(cluster, m.Rcode)
	return m
}

// turn begins the list elsewhere each time: many clients take the first address.
func turn(list []dns.RR) {
	if n := len(list); n > 1 {
		i := rand.IntN(n)
		copy(list, append(append(make([]dns.RR, 0, n), list[i:]...), list[:i]...))
	}
}

// outside adds what the host entries or the name servers say.
func (s *Server) outside(ctx context.Context, m *dns.Msg, q dns.Question, req *dns.Msg) {
	if record := upstreams.LoopAnswer(q); record != nil {
		m.Answer = append(m.Answer, record)
		return
	}
	table := s.routes.current()
	if answer, found := table.hosts.answer(q); found {
		turn(answer)
		m.Authoritative, m.Answer = true, append(m.Answer, answer...)
		s.metrics.count(static, m.Rcode)
		return
	}
	began := time.Now()
	r, cached, err := s.forward.ask(ctx, table, q, req)
	from := upstream
	switch {
	case errors.Is(err, errNoServer):
		m.Rcode, from = dns.RcodeNameError, nobody // see the package comment
	case err != nil && (s.zone.searchExpanded(q.Name) || table.searchMustContinue(q.Name, errors.Is(err, errRefused))):
		// musl ends its search on SERVFAIL, and would never try the name as it was written.
		m.Rcode = dns.RcodeNameError
	case err != nil:
		s.log.Debug("cluster DNS: no answer from the name servers", "name", q.Name, "err", err)
		m.Rcode = dns.RcodeServerFailure
	default:
		m.Rcode, m.AuthenticatedData = r.Rcode, r.AuthenticatedData && len(m.Answer) == 0
		m.Answer, m.Ns = append(m.Answer, r.Answer...), r.Ns
		for _, rr := range r.Extra {
			if rr.Header().Rrtype != dns.TypeOPT {
				m.Extra = append(m.Extra, rr)
			}
		}
		if cached {
			from = memory
			s.coredns.cacheHits.WithLabelValues(cacheType(r)).Inc()
		}
	}
	if from == upstream {
		s.coredns.cacheMisses.Inc()
		s.metrics.upstream.Observe(time.Since(began).Seconds())
	}
	s.metrics.count(from, m.Rcode)
}

// wait tells whether there is a state to answer from, after a while if need be.
func (s *Server) wait() bool {
	select {
	case <-s.known:
		return true
	default:
	}
	select {
	case s.forward.waiting <- struct{}{}:
		defer func() { <-s.forward.waiting }()
	default: // memory is for something better
		return false
	}
	t := time.NewTimer(firstList)
	defer t.Stop()
	select {
	case <-s.known:
		return true
	case <-t.C:
		return false
	}
}
