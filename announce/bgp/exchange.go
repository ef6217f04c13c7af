package bgp

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"reflect"
	"time"

	gobgp "github.com/osrg/gobgp/v3/pkg/packet/bgp"
)

// exchange is one connection to a router, from OpenSent on (RFC 4271 section 8.2.2).
type exchange struct {
	session             *Session
	conn                net.Conn
	terms               terms
	opened, established bool
	sent                Routes
}

type received struct {
	body gobgp.BGPBody
	err  error
}

// run returns why the connection is to end: a *gobgp.MessageError where the router is to be told.
func (x *exchange) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	in := make(chan received)
	go x.listen(ctx, in)
	x.terms.offer(x.conn.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap())
	err := x.send(x.terms.open(x.session.cfg.Restarted && x.session.State().Drops == 0))
	silence := time.NewTimer(answerWithin)
	var keepalive <-chan time.Time
	for err == nil {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-silence.C:
			return gobgp.NewMessageError(gobgp.BGP_ERROR_HOLD_TIMER_EXPIRED, 0, nil, "the router has fallen silent: see to it and to the link, or choose a longer hold time")
		case <-keepalive:
			err = x.send(gobgp.NewBGPKeepAliveMessage())
		case <-x.session.news:
			if x.established {
				err = x.announce(false)
			}
		case m := <-in:
			if m.err != nil {
				return m.err
			}
			if err = x.take(m.body); x.terms.Hold == 0 { // the router wants no timers
				silence.Stop()
				continue
			}
			silence.Reset(x.terms.Hold)
			if keepalive == nil {
				keepalive = time.Tick(x.terms.Hold / 3)
			}
		}
	}
	return err
}

func (x *exchange) listen(ctx context.Context, in chan<- received) {
	r := bufio.NewReader(x.conn)
	for m := (received{}); m.err == nil; {
		m.body, m.err = read(r)
		select {
		case in <- m:
		case <-ctx.Done():
			return
		}
	}
}

// take answers a message.
func (x *exchange) take(body gobgp.BGPBody) error {
	switch m := body.(type) {
	case *gobgp.BGPNotification:
		return fmt.Errorf("the router ended the session, %v: compare its settings with the BGPPeer", gobgp.NewNotificationErrorCode(m.ErrorCode, m.ErrorSubcode))
	case *gobgp.BGPOpen:
		if !x.opened {
			x.opened = true
			if err := x.terms.agree(m); err != nil {
				return fmt.Errorf("the router is not as expected, %w: compare its settings with the BGPPeer", err)
			}
			return x.send(gobgp.NewBGPKeepAliveMessage())
		}
	case *gobgp.BGPKeepAlive:
		if x.established {
			return nil
		}
		if x.opened {
			x.established = true
			if err := x.announce(true); err != nil {
				return err
			}
			return x.send(x.terms.endOfRoutes()...)
		}
	case *gobgp.BGPRouteRefresh:
		if x.established {
			return x.announce(true)
		}
	case *gobgp.BGPUpdate:
		if x.established {
			return nil
		}
	}
	return gobgp.NewMessageError(gobgp.BGP_ERROR_FSM_ERROR, 0, nil, "the router sent a message out of turn")
}

// announce sends the routes that the router lacks, or all, and withdraws those that are gone.
func (x *exchange) announce(all bool) error {
	want, problem := x.session.wanted(), ""
	var out []*gobgp.BGPMessage
	for a := range x.sent {
		if _, ok := want[a]; !ok {
			out = append(out, withdrawal(a))
			delete(x.sent, a)
		}
	}
	for a, r := range want {
		if !x.terms.hops[familyOf(a)].IsValid() {
			continue
		}
		if had, ok := x.sent[a]; all || !ok || !reflect.DeepEqual(had, r) {
			out = append(out, x.terms.update(a, r))
			x.sent[a] = r
		}
	}
	if len(x.sent) < len(want) {
		problem = "addresses of one family are not announced: have the router take it on this session and give the node an InternalIP of it, or leave it out by the BGPPeer's ipFamilies"
	}
	if err := x.send(out...); err != nil {
		return err
	}
	x.session.note(true, len(x.sent), problem)
	return nil
}

func (x *exchange) send(messages ...*gobgp.BGPMessage) error {
	var out net.Buffers
	for _, m := range messages {
		b, err := m.Serialize()
		if err != nil {
			return fmt.Errorf("make a message: %w", err)
		}
		out = append(out, b)
	}
	err := x.conn.SetWriteDeadline(time.Now().Add(answerWithin))
	if err == nil {
		_, err = out.WriteTo(x.conn)
	}
	if err != nil {
		return lost(err)
	}
	return nil
}

func lost(err error) error {
	return fmt.Errorf("the connection ended (%w): see whether the router has this node as a neighbour, and its log", bare(err))
}
