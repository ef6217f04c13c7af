package clusterdns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

const (
	again    = 2 * time.Second // after a failure to listen
	maxConns = 1000            // TCP connections at a time: pods must not use up noded's files
	idle     = 5 * time.Second // of a TCP connection
	tcpGrace = time.Second     // how long a stopping server serves its open TCP connections
)

// Run answers until ctx ends. What keeps it from listening is in Healthy, and is
// tried again.
func (s *Server) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.keep(ctx) })
	wg.Go(func() { s.forward.watchRecovery(ctx, s.routes) })
	for {
		err := s.serve(ctx)
		if ctx.Err() != nil {
			return nil
		}
		err = fmt.Errorf("cluster DNS: %w", err)
		if was := *s.problem.Load(); was == nil || was.Error() != err.Error() {
			s.log.Warn("cannot serve cluster DNS", "err", err)
		}
		s.fail(err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(again):
		}
	}
}

func (s *Server) serve(ctx context.Context) error {
	udp, tcp, err := s.listen(ctx)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w: another DNS server listens on this port on all addresses: find it with `ss -lnp sport = :53`, and bind it to the host's own addresses only", err)
	}
	if err != nil {
		return err
	}
	return s.answerOn(ctx, udp, tcp)
}

// listen takes over both sockets or opens them.
func (s *Server) listen(ctx context.Context) (udp net.PacketConn, tcp net.Listener, err error) {
	if u, t := s.cfg.Inherited["udp"], s.cfg.Inherited["tcp"]; u != nil && t != nil {
		if udp, err = net.FilePacketConn(u); err != nil {
			return nil, nil, fmt.Errorf("take over the UDP socket: %w", err)
		}
		if tcp, err = net.FileListener(t); err != nil {
			udp.Close()
			return nil, nil, fmt.Errorf("take over the TCP socket: %w", err)
		}
		return udp, tcp, nil
	}
	at := netip.AddrPortFrom(s.cfg.Addr, uint16(s.cfg.Port)).String()
	// The address may come later than the socket. The option is the same one for both families.
	free := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		if cerr := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) }); cerr != nil {
			return cerr
		}
		return err
	}}
	if udp, err = free.ListenPacket(ctx, "udp", at); err != nil {
		return nil, nil, err
	}
	if tcp, err = free.Listen(ctx, "tcp", at); err != nil {
		udp.Close()
		return nil, nil, err
	}
	if s.cfg.Keep != nil {
		s.cfg.Keep("udp", udp.(syscall.Conn))
		s.cfg.Keep("tcp", tcp.(syscall.Conn))
	}
	return udp, tcp, nil
}

// answerOn serves both sockets until ctx ends or one of them fails, and closes them.
func (s *Server) answerOn(ctx context.Context, udp net.PacketConn, tcp net.Listener) error {
	servers := []*dns.Server{
		{PacketConn: udp, Handler: s},
		{Listener: &limited{Listener: tcp, free: make(chan struct{}, maxConns)}, Handler: s, IdleTimeout: func() time.Duration { return idle }, MaxTCPQueries: -1},
	}
	ended := make(chan error, len(servers))
	var started sync.WaitGroup
	for _, srv := range servers {
		started.Add(1)
		srv.NotifyStartedFunc = started.Done
		go func() { ended <- srv.ActivateAndServe() }()
	}
	started.Wait()
	s.fail(nil)
	s.log.Info("cluster DNS is listening", "address", tcp.Addr().String(), "domain", s.cfg.Domain)
	var err error
	left := len(servers)
	select {
	case <-ctx.Done():
		// Shutdown would reset a connection whose query has not been read yet. The next server gets the later connections.
		tcp.Close()
		select {
		case <-ended: //nolint:errcheck // Closing the listener has caused the error.
			left--
		case <-time.After(tcpGrace):
		}
	case err = <-ended:
		left--
	}
	for _, srv := range servers {
		_ = srv.Shutdown() // of one that has ended: an error that says so
	}
	for range left {
		<-ended
	}
	return err
}

// limited is a listener that has so many connections at most, and closes others at once.
type limited struct {
	net.Listener
	free chan struct{}
}

func (l *limited) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		select {
		case l.free <- struct{}{}:
			return &counted{Conn: c, done: sync.OnceFunc(func() { <-l.free })}, nil
		default:
			c.Close()
		}
	}
}

type counted struct {
	net.Conn
	done func()
}

func (c *counted) Close() error {
	defer c.done()
	return c.Conn.Close()
}
