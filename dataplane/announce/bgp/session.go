package bgp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	gobgp "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

const (
	// ioTimeout limits the TCP connect, the wait for the router's OPEN, and each write.
	ioTimeout = 5 * time.Second
	// The reconnect backoff doubles up to maxBackoff, which allows several attempts within RestartTime.
	initialBackoff, maxBackoff = 250 * time.Millisecond, 4 * time.Second
)

// Dial opens a connection with a dialer.
type Dial func(d *net.Dialer, ctx context.Context, network, address string) (net.Conn, error)

// Config configures a Session.
type Config struct {
	Peering
	// Restarted signals a graceful restart: the router may still have the routes of a previous process.
	Restarted bool
	// Changed is called when the session goes up or down, or its problem changes. It must not block.
	Changed func(State)
	Dial    Dial // if nil, dials in this process's network namespace
}

// Session advertises routes to one router. It is safe for concurrent use.
type Session struct {
	cfg           Config
	routesChanged chan struct{}
	cancel        context.CancelCauseFunc
	done          chan struct{}

	mu     sync.Mutex
	routes Routes
	state  State
}

// errWithdrawn closes a session permanently, with a Cease notification.
var errWithdrawn = gobgp.NewMessageError(gobgp.BGP_ERROR_CEASE, gobgp.BGP_ERROR_SUB_PEER_DECONFIGURED, nil, "withdrawn")

// Start connects to the router and keeps reconnecting until Leave or Withdraw. routes must be complete, because the
// router drops any other route that it retained from a previous session.
func Start(cfg Config, routes Routes) *Session {
	if cfg.Dial == nil {
		cfg.Dial = (*net.Dialer).DialContext
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	s := &Session{cfg: cfg, routesChanged: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{}), routes: routes, state: State{Since: time.Now()}}
	go s.run(ctx)
	return s
}

// Set replaces the routes. The caller does not change them afterwards.
func (s *Session) Set(routes Routes) {
	s.mu.Lock()
	s.routes = routes
	s.mu.Unlock()
	select {
	case s.routesChanged <- struct{}{}:
	default:
	}
}

// Leave closes the session for a graceful restart: the router keeps the routes for RestartTime.
func (s *Session) Leave() { s.cancel(nil); <-s.done }

// Withdraw ends the session so that the router drops its routes at once.
func (s *Session) Withdraw() { s.cancel(errWithdrawn); <-s.done }

// State returns the session's status.
func (s *Session) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

func (s *Session) desiredRoutes() Routes {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.routes
}

func (s *Session) setState(established bool, routes int, problem string) {
	s.mu.Lock()
	was, now := s.state, s.state
	now.Established, now.Routes, now.Problem = established, routes, problem
	if established != was.Established {
		if now.Since = time.Now(); !established {
			now.Drops++
		}
	}
	s.state = now
	s.mu.Unlock()
	if established != was.Established || problem != was.Problem {
		s.cfg.Changed(now)
	}
}

func (s *Session) run(ctx context.Context) {
	defer close(s.done)
	for backoff := initialBackoff; ; backoff = min(2*backoff, maxBackoff) {
		err := s.connect(ctx)
		if ctx.Err() != nil {
			return
		}
		if was := s.State(); was.Established && time.Since(was.Since) > maxBackoff {
			backoff = initialBackoff
		}
		s.setState(false, 0, err.Error())
		select {
		case <-ctx.Done():
			return
		case <-time.After(backoff):
		}
	}
}

// connect runs one connection and returns the error that ended it.
func (s *Session) connect(ctx context.Context) error {
	conn, err := s.cfg.Dial(s.cfg.dialer(), ctx, "tcp", s.cfg.Router.String())
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("cannot connect: %w; sourceAddress must be an address of this host", unwrapOpError(err))
	}
	if err != nil {
		return fmt.Errorf("cannot connect: %w; check the router's address and port and the password, and set multihop if the router is on another subnet", unwrapOpError(err))
	}
	defer conn.Close()
	x := &connection{session: s, conn: conn, params: sessionParams{Peering: s.cfg.Peering}, sentRoutes: Routes{}}
	err = x.run(ctx)
	if fault, ok := errors.AsType[*gobgp.MessageError](err); ok {
		_ = x.send(gobgp.NewBGPNotificationMessage(fault.TypeCode, fault.SubTypeCode, fault.Data)) // The connection closes either way.
	}
	return err
}

// unwrapOpError strips the addresses from a socket error. The changing source port would make every attempt look like a
// new problem.
func unwrapOpError(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}
