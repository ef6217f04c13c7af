package bgp

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"reflect"
	"time"

	gobgp "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// connection is the state machine of one connection to a router, starting in OpenSent (RFC 4271 section 8.2.2).
type connection struct {
	session                   *Session
	conn                      net.Conn
	params                    sessionParams
	openReceived, established bool
	sentRoutes                Routes
}

type readResult struct {
	body gobgp.BGPBody
	err  error
}

// run serves the connection until it fails. If the error is a *gobgp.MessageError, the caller sends it to the router as
// a NOTIFICATION.
func (x *connection) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	in := make(chan readResult)
	go x.readLoop(ctx, in)
	x.params.initLocalOffer(x.conn.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap())
	open, err := x.params.openMessage(x.session.cfg.Restarted && x.session.State().Drops == 0)
	if err != nil {
		return fmt.Errorf("encode the OPEN message: %w", err)
	}
	err = x.send(open)
	holdTimer := time.NewTimer(ioTimeout)
	var keepalive <-chan time.Time
	for err == nil {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-holdTimer.C:
			return gobgp.NewMessageError(gobgp.BGP_ERROR_HOLD_TIMER_EXPIRED, 0, nil, "the hold timer expired: check the router and the link, or choose a longer hold time")
		case <-keepalive:
			err = x.send(gobgp.NewBGPKeepAliveMessage())
		case <-x.session.routesChanged:
			if x.established {
				err = x.sendRouteUpdates(false)
			}
		case m := <-in:
			if m.err != nil {
				return m.err
			}
			if err = x.handle(m.body); x.params.Hold == 0 { // A hold time of 0 disables both timers.
				holdTimer.Stop()
				continue
			}
			holdTimer.Reset(x.params.Hold)
			if keepalive == nil {
				keepalive = time.Tick(x.params.Hold / 3)
			}
		}
	}
	return err
}

func (x *connection) readLoop(ctx context.Context, in chan<- readResult) {
	r := bufio.NewReader(x.conn)
	for m := (readResult{}); m.err == nil; {
		m.body, m.err = readMessage(r)
		select {
		case in <- m:
		case <-ctx.Done():
			return
		}
	}
}

// handle processes one message from the router.
func (x *connection) handle(body gobgp.BGPBody) error {
	switch m := body.(type) {
	case *gobgp.BGPNotification:
		return fmt.Errorf("the router closed the session (%v): compare its settings with the BGPPeer", gobgp.NewNotificationErrorCode(m.ErrorCode, m.ErrorSubcode))
	case *gobgp.BGPOpen:
		if !x.openReceived {
			x.openReceived = true
			if err := x.params.negotiate(m); err != nil {
				return fmt.Errorf("the router's OPEN message was rejected (%w): compare its settings with the BGPPeer", err)
			}
			return x.send(gobgp.NewBGPKeepAliveMessage())
		}
	case *gobgp.BGPKeepAlive:
		if x.established {
			return nil
		}
		if x.openReceived {
			x.established = true
			if err := x.sendRouteUpdates(true); err != nil {
				return err
			}
			return x.send(x.params.endOfRIB()...)
		}
	case *gobgp.BGPRouteRefresh:
		if x.established {
			return x.sendRouteUpdates(true)
		}
	case *gobgp.BGPUpdate:
		if x.established {
			return nil
		}
	}
	return gobgp.NewMessageError(gobgp.BGP_ERROR_FSM_ERROR, 0, nil, "the router sent an unexpected message for the session's state")
}

// sendRouteUpdates sends new and changed routes, or every route if all is true, and withdraws removed routes.
func (x *connection) sendRouteUpdates(all bool) error {
	want, problem := x.session.desiredRoutes(), ""
	var out []*gobgp.BGPMessage
	for a := range x.sentRoutes {
		if _, ok := want[a]; !ok {
			withdrawal, err := withdrawalMessage(a)
			if err != nil {
				return fmt.Errorf("encode the withdrawal of %s: %w", a, err)
			}
			out = append(out, withdrawal)
			delete(x.sentRoutes, a)
		}
	}
	for a, r := range want {
		if !x.params.nextHops[familyOf(a)].IsValid() {
			continue
		}
		if had, ok := x.sentRoutes[a]; all || !ok || !reflect.DeepEqual(had, r) {
			update, err := x.params.updateMessage(a, r)
			if err != nil {
				return fmt.Errorf("encode the route to %s: %w", a, err)
			}
			out = append(out, update)
			x.sentRoutes[a] = r
		}
	}
	if len(x.sentRoutes) < len(want) {
		problem = "addresses of one IP family are not announced: enable that family for this session on the router and give the node an InternalIP of that family, or exclude it with the BGPPeer's ipFamilies"
	}
	if err := x.send(out...); err != nil {
		return err
	}
	x.session.setState(true, len(x.sentRoutes), problem)
	return nil
}

func (x *connection) send(messages ...*gobgp.BGPMessage) error {
	var out net.Buffers
	for _, m := range messages {
		b, err := m.Serialize()
		if err != nil {
			return fmt.Errorf("encode a BGP message: %w", err)
		}
		out = append(out, b)
	}
	err := x.conn.SetWriteDeadline(time.Now().Add(ioTimeout))
	if err == nil {
		_, err = out.WriteTo(x.conn)
	}
	if err != nil {
		return connectionLostError(err)
	}
	return nil
}

func connectionLostError(err error) error {
	return fmt.Errorf("the connection was lost (%w): check that the router has this node as a neighbour, and see the router's log", unwrapOpError(err))
}
