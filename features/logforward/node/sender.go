package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/syslog"
)

const (
	// ackTimeout is how long the server's host may acknowledge nothing.
	ackTimeout      = 30 * time.Second
	ackPollInterval = 5 * time.Millisecond
	// refusalDelay is the time for the server's host to report a closed UDP port, or to reject a new connection.
	refusalDelay = 50 * time.Millisecond
	// stopDelay lets a batch arrive while noded stops, so that the next start does not repeat it.
	stopDelay = 2 * time.Second
)

// sender keeps a connection to the server.
type sender struct {
	server syslog.Server
	roots  *x509.CertPool

	conn *syslog.Conn
	// ended gets the error with which the connection has ended.
	ended chan error
}

// send returns nil only if the server's host has acknowledged the messages, or has not refused them over UDP.
func (s *sender) send(ctx context.Context, messages []syslog.Message) error {
	if len(s.ended) > 0 {
		s.close()
	}
	isNew := s.conn == nil
	if isNew {
		conn, err := s.server.Dial(ctx, s.roots)
		if err != nil {
			return err
		}
		ended := make(chan error, 1)
		go func() {
			_, err := io.Copy(io.Discard, conn.Conn) // The server sends nothing.
			ended <- cmp.Or(err, io.EOF)
		}()
		s.conn, s.ended = conn, ended
	}
	conn := s.conn
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopDelay, func() { _ = conn.Close() }) })()
	if err := s.deliver(messages, isNew); err != nil {
		s.close()
		return err
	}
	return nil
}

func (s *sender) deliver(messages []syslog.Message, isNew bool) error {
	if err := s.conn.Send(messages...); err != nil {
		return err
	}
	pause := time.Duration(0)
	if isNew || s.server.Protocol == "udp" {
		pause = refusalDelay
	}
	// Without this wait, the kernel would accept lines for a host that is off, and drop them a quarter of an hour later.
	for last, progress := 0, time.Now(); ; pause = ackPollInterval + time.Since(progress)/10 {
		select {
		case err := <-s.ended:
			return fmt.Errorf("the syslog server %s has ended the connection: %w", s.server.Address, err)
		case <-time.After(pause):
		}
		queued, err := unacknowledgedBytes(s.conn.Conn)
		if err != nil || queued == 0 {
			return err
		}
		if queued != last {
			last, progress = queued, time.Now()
		}
		if time.Since(progress) > ackTimeout {
			return fmt.Errorf("the syslog server %s has accepted no data for %s", s.server.Address, ackTimeout)
		}
	}
}

func (s *sender) close() {
	if s.conn != nil {
		_ = s.conn.Close() // What has not been acknowledged is sent again.
	}
	s.conn, s.ended = nil, nil
}

func unacknowledgedBytes(conn net.Conn) (queued int, err error) {
	if encrypted, ok := conn.(*tls.Conn); ok {
		conn = encrypted.NetConn()
	}
	stream, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, nil
	}
	raw, err := stream.SyscallConn()
	if err != nil {
		return 0, err
	}
	if err := raw.Control(func(fd uintptr) { queued, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }); err != nil {
		return 0, err
	}
	return queued, err
}
