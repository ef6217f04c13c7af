package pgwriters

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// postgresConn is a client for the simple query flow of PostgreSQL's protocol 3.0, without authentication.
type postgresConn struct {
	net.Conn
	reader  *bufio.Reader
	timeout time.Duration
}

// DialNodePort gives up quickly, because the retransmission of a lost SYN would add seconds to the measured outage.
func DialNodePort(ctx context.Context, bed *testbed.Testbed, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
	defer cancel()
	return bed.Fleet.Dial(ctx, network, address)
}

// connect connects to the database's Service through a host. The timeout applies to each request.
func (w *Writers) connect(ctx context.Context, via testbed.Host, timeout time.Duration) (*postgresConn, error) {
	conn, err := DialNodePort(ctx, w.bed, "tcp", net.JoinHostPort(via.Addr(), "30432"))
	if err != nil {
		return nil, err
	}
	c := &postgresConn{conn, bufio.NewReader(conn), timeout}
	const protocolVersion = "\x00\x03\x00\x00"
	if _, err := c.request("", protocolVersion+"user\x00postgres\x00\x00"); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, nil
}

// query runs and commits a statement that returns one column.
func (c *postgresConn) query(statement string) ([]string, error) {
	return c.request("Q", statement+"\x00")
}

func (c *postgresConn) request(messageType, body string) (rows []string, err error) {
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return nil, err
	}
	if _, err := c.Write(append(binary.BigEndian.AppendUint32([]byte(messageType), uint32(4+len(body))), body...)); err != nil {
		return nil, err
	}
	for {
		var header [5]byte
		if _, err := io.ReadFull(c.reader, header[:]); err != nil {
			return nil, err
		}
		payload := make([]byte, binary.BigEndian.Uint32(header[1:])-4)
		if _, err := io.ReadFull(c.reader, payload); err != nil {
			return nil, err
		}
		switch header[0] {
		case 'D': // A DataRow starts with the number of columns and the length of the first one.
			rows = append(rows, string(payload[6:]))
		case 'E':
			return nil, fmt.Errorf("error from PostgreSQL: %s", bytes.ReplaceAll(payload, []byte{0}, []byte{' '}))
		case 'Z': // ReadyForQuery follows the commit.
			return rows, nil
		}
	}
}
