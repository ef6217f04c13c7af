package clusterdns

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

const (
	serverTimeout = 2 * time.Second // of one name server: a resolver gives up after 5 s
	serversKept   = time.Second     // how long the host's configuration is taken from memory
	maxWaiting    = 1024            // questions that wait for others at a time
	upstreamSize  = 1232            // bytes of an answer over UDP that no path breaks up (DNS flag day 2020)
)

var (
	errNoServer = errors.New("the host has no name server")
	errOutage   = errors.New("the host's name servers do not respond")
	errBusy     = errors.New("too many queries are waiting for the host's name servers")
)

// forwarder asks the host's name servers.
type forwarder struct {
	path    string     // resolv.conf
	not     netip.Addr // noded's own address, which the host may name too
	cache   cache
	waiting chan struct{}
	first   atomic.Int64 // the server that answered last
	speaks  ednsTracker
	outage  outage
	log     *slog.Logger

	mu   sync.Mutex
	list []string // HOST:PORT
	read time.Time
}

func newForwarder(path string, not netip.Addr, log *slog.Logger) *forwarder {
	return &forwarder{path: path, not: not, log: log, waiting: make(chan struct{}, maxWaiting)}
}

// servers are the host's name servers as they are now.
func (f *forwarder) servers() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.read) < serversKept {
		return f.list
	}
	f.list, f.read = nil, time.Now()
	c, err := dns.ClientConfigFromFile(f.path)
	if err != nil { // a host without a configuration is a host without names
		return nil
	}
	for _, s := range c.Servers {
		if a, err := netip.ParseAddr(s); err == nil && a != f.not {
			f.list = append(f.list, net.JoinHostPort(s, c.Port))
		}
	}
	return f.list
}

// ask returns an answer that the caller may change, and whether it comes from memory.
func (f *forwarder) ask(ctx context.Context, q dns.Question, req *dns.Msg) (m *dns.Msg, cached bool, err error) {
	servers := f.servers()
	if len(servers) == 0 {
		return nil, false, errNoServer
	}
	out := &dns.Msg{MsgHdr: dns.MsgHdr{Id: dns.Id(), RecursionDesired: true, CheckingDisabled: req.CheckingDisabled, AuthenticatedData: req.AuthenticatedData},
		Question: []dns.Question{q}}
	o := req.IsEdns0()
	out.SetEdns0(upstreamSize, o != nil && o.Do())
	if m := f.cache.get(keyOf(out), time.Now()); m != nil {
		return m, true, nil
	}
	select {
	case f.waiting <- struct{}{}:
	default:
		return nil, false, errBusy
	}
	var giveUp <-chan time.Time
	if f.outage.affectsServers(servers) {
		giveUp = time.After(clientWaitDuringOutage)
	}
	type result struct {
		m   *dns.Msg
		err error
	}
	done := make(chan result, 1)
	go func() { // it outlives a client that gave up: a late answer is cached, and ends the outage
		defer func() { <-f.waiting }()
		sent := time.Now()
		m, err := f.query(ctx, out, servers)
		if err != nil && f.outage.recordUnansweredQuery(servers, sent, time.Now()) {
			f.log.Warn("cluster DNS: the host's name servers do not respond", "servers", servers, "err", err)
		}
		done <- result{m, err}
	}()
	select {
	case r := <-done:
		return r.m, false, r.err
	case <-giveUp:
		return nil, false, errOutage
	}
}

// query asks the servers one after the other, and caches the answer.
func (f *forwarder) query(ctx context.Context, out *dns.Msg, servers []string) (_ *dns.Msg, err error) {
	first := int(f.first.Load())
	var silent []int // servers that may have dropped the question for its EDNS
	try := func(n int, how func(context.Context, *dns.Msg, string) (*dns.Msg, error)) *dns.Msg {
		m, e := how(ctx, out, servers[n])
		if e == nil && f.outage.recordResponse(time.Now()) {
			f.log.Info("cluster DNS: a name server of the host responds again", "server", servers[n])
		}
		if e == nil && m.Rcode != dns.RcodeServerFailure && m.Rcode != dns.RcodeRefused {
			f.first.Store(int64(n))
			f.cache.put(keyOf(out), m, time.Now())
			return m.Copy()
		}
		if e == nil {
			e = fmt.Errorf("%s returned %s", servers[n], dns.RcodeToString[m.Rcode])
		} else if f.speaks.mayDropEDNS(servers[n], e) {
			silent = append(silent, n)
		}
		err = errors.Join(err, e)
		return nil
	}
	for i := range servers {
		if m := try((first+i)%len(servers), f.speaks.query); m != nil {
			return m, nil
		}
	}
	for _, n := range silent {
		if m := try(n, f.speaks.queryWithoutEDNS); m != nil {
			return m, nil
		}
	}
	return nil, err
}

// exchange asks one server, again over TCP when the answer did not fit.
func exchange(ctx context.Context, m *dns.Msg, server string) (*dns.Msg, error) {
	c := dns.Client{Timeout: serverTimeout}
	r, _, err := c.ExchangeContext(ctx, m, server)
	if err == nil && r.Truncated {
		c.Net = "tcp"
		r, _, err = c.ExchangeContext(ctx, m, server)
	}
	if err != nil {
		return nil, fmt.Errorf("ask name server %s: %w", server, err)
	}
	return r, nil
}
