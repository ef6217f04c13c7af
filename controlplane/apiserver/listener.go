package apiserver

import (
	"errors"
	"net"
	"sync"
	"time"
)

// joined is two listeners as one; its address is the first one's.
type joined struct {
	net.Listener
	second net.Listener
	begin  sync.Once
	conns  chan net.Conn
	done   chan struct{}
	end    sync.Once
}

func join(first, second net.Listener) net.Listener {
	return &joined{Listener: first, second: second, conns: make(chan net.Conn), done: make(chan struct{})}
}

func (j *joined) Accept() (net.Conn, error) {
	j.begin.Do(func() {
		go j.accept(j.Listener)
		go j.accept(j.second)
	})
	select {
	case c := <-j.conns:
		return c, nil
	case <-j.done:
		return nil, net.ErrClosed
	}
}

// accept hands on what l accepts, until l or j is closed.
func (j *joined) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			j.end.Do(func() { close(j.done) })
			return
		}
		if err != nil { // too many open files, or the client has gone
			select {
			case <-time.After(10 * time.Millisecond):
				continue
			case <-j.done:
				return
			}
		}
		select {
		case j.conns <- c:
		case <-j.done:
			c.Close()
			return
		}
	}
}

func (j *joined) Close() error {
	j.end.Do(func() { close(j.done) })
	return errors.Join(j.Listener.Close(), j.second.Close())
}
