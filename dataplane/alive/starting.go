package alive

import (
	"errors"
	"io"
	"net"
	"time"
)

// A detector asks whether a host's noded has started by connecting to its port and closing its own direction without any
// data. A TLS server then closes the connection, which means yes. A noded that is still starting first sends one byte.
// The port serves all other clients meanwhile.

const startedTimeout = time.Second

// hasStarted asks over a new connection. A process that does not answer in time has not started.
func hasStarted(c *net.TCPConn) bool {
	if err := c.SetDeadline(time.Now().Add(startedTimeout)); err != nil {
		return false
	}
	if err := c.CloseWrite(); err != nil {
		return false
	}
	_, err := c.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

// ReportStarting wraps the listener of noded's port. While starting returns true, the other hosts keep avoiding the pods of
// this host if it has returned from an outage.
func ReportStarting(l net.Listener, starting func() bool) net.Listener {
	return startingListener{Listener: l, starting: starting}
}

type startingListener struct {
	net.Listener
	starting func() bool
}

func (l startingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil || !l.starting() {
		return c, err
	}
	return &startingConn{Conn: c}, nil
}

type startingConn struct {
	net.Conn
	hasData bool
}

func (c *startingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.hasData = c.hasData || n > 0
	if !c.hasData && errors.Is(err, io.EOF) {
		_, _ = c.Write([]byte{0}) // A client that only tests the port has gone.
	}
	return n, err
}
