package bgp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	gobgp "github.com/osrg/gobgp/v3/pkg/packet/bgp"
)

const (
	// answerWithin is how long a router has to take a connection, and to say who it is.
	answerWithin = 5 * time.Second
	// The pause between two tries grows from the first to the longest, which leaves several tries within RestartTime.
	firstPause, longestPause = 250 * time.Millisecond, 4 * time.Second
)

// Dial opens a connection with a dialer.
type Dial func(d *net.Dialer, ctx context.Context, network, address string) (net.Conn, error)

// Config is what a Session needs.
type Config struct {
	Peering
	// Restarted: the router may still have the routes of an earlier process.
	Restarted bool
	// Changed is called when the session is established, ends, or has another problem. It must be quick.
	Changed func(State)
	Dial    Dial // nil: in this process's network namespace
}

// Session keeps a router told of routes. Its methods may be called from any goroutine.
type Session struct {
	cfg  Config
	news chan struct{}
	end  context.CancelCauseFunc
	done chan struct{}

	mu     sync.Mutex
	routes Routes
	state  State
}

// errWithdrawn ends a session for good.
var errWithdrawn = gobgp.NewMessageError(gobgp.BGP_ERROR_CEASE, gobgp.BGP_ERROR_SUB_PEER_DECONFIGURED, nil, "withdrawn")

// Start connects, now and whenever the connection ends, until Leave or Withdraw. routes are all that there are: the
// router drops what else it kept.
func Start(cfg Config, routes Routes) *Session {
	if cfg.Dial == nil {
		cfg.Dial = (*net.Dialer).DialContext
	}
	ctx, end := context.WithCancelCause(context.Background())
	s := &Session{cfg: cfg, news: make(chan struct{}, 1), end: end, done: make(chan struct{}), routes: routes, state: State{Since: time.Now()}}
	go s.run(ctx)
	return s
}

// Set replaces the routes. The caller does not change them afterwards.
func (s *Session) Set(routes Routes) {
	s.mu.Lock()
	s.routes = routes
	s.mu.Unlock()
	select {
	case s.news <- struct{}{}:
	default:
	}
}

// Leave ends the session so that the router keeps its routes for RestartTime, for the next one.
func (s *Session) Leave() { s.end(nil); <-s.done }

// Withdraw ends the session so that the router drops its routes at once.
func (s *Session) Withdraw() { s.end(errWithdrawn); <-s.done }

// State tells how the session is.
func (s *Session) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

func (s *Session) wanted() Routes {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.routes
}

func (s *Session) note(established bool, routes int, problem string) {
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
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := s.connect(ctx)
		if ctx.Err() != nil {
			return
		}
		if was := s.State(); was.Established && time.Since(was.Since) > longestPause {
			pause = firstPause
		}
		s.note(false, 0, err.Error())
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// connect has one connection, and says why it ended.
func (s *Session) connect(ctx context.Context) error {
	conn, err := s.cfg.Dial(s.cfg.dialer(), ctx, "tcp", s.cfg.Router.String())
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("no connection: %w; sourceAddress must be an address of this host", bare(err))
	}
	if err != nil {
		return fmt.Errorf("no connection: %w; see to the router's address and port, the password, and multihop if it is on another segment", bare(err))
	}
	defer conn.Close()
	x := &exchange{session: s, conn: conn, terms: terms{Peering: s.cfg.Peering}, sent: Routes{}}
	err = x.run(ctx)
	if fault, ok := errors.AsType[*gobgp.MessageError](err); ok {
		_ = x.send(gobgp.NewBGPNotificationMessage(fault.TypeCode, fault.SubTypeCode, fault.Data)) // it ends either way
	}
	return err
}

// bare is a socket's error without its ports, which would make each try's another problem.
func bare(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}
