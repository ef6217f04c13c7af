// Package syslog sends messages in the format of RFC 5424 to a server, over UDP (RFC 5426), TCP (RFC 6587) or TLS
// (RFC 5425).
package syslog

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/leodido/go-syslog/v4/rfc5424"
)

// Severity is a level of RFC 5424.
type Severity uint8

// The severities that Tripod uses.
const (
	Critical Severity = 2
	Warning  Severity = 4
	Notice   Severity = 5
	Info     Severity = 6
)

const (
	facilityDaemon = 3
	timeout        = 10 * time.Second
	// maxTextBytes keeps a message with its header below 8 KiB, which is rsyslog's default limit.
	maxTextBytes = 7 << 10
)

var defaultPorts = map[string]string{"udp": "514", "tcp": "514", "tls": "6514"}

// Server is the address of a syslog server.
type Server struct {
	// Protocol is udp, tcp or tls.
	Protocol string
	// Address is HOST:PORT.
	Address string
}

// ParseServer reads a URL such as tcp://logs.example.org:514. The port is optional.
func ParseServer(address string) (Server, error) {
	u, err := url.Parse(address)
	if err != nil || defaultPorts[u.Scheme] == "" || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return Server{}, fmt.Errorf("%q is not the address of a syslog server: write udp://HOST, tcp://HOST or tls://HOST, with an optional port", address)
	}
	return Server{Protocol: u.Scheme, Address: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme]))}, nil
}

// Message is one line of a log.
type Message struct {
	Time     time.Time
	Severity Severity
	// Host, Program and ID are left out if they are not printable ASCII, or are longer than 255, 48 and 32 bytes.
	Host, Program, ID string
	// Text may come from users. It is cut at 7 KiB, and its line breaks become spaces, so that it cannot pose as a
	// second message.
	Text string
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ", "\x00", " ")

func (m Message) format() (string, error) {
	var message rfc5424.SyslogMessage
	message.SetPriority(facilityDaemon<<3 | uint8(m.Severity)).SetVersion(1).SetTimestamp(m.Time.UTC().Format("2006-01-02T15:04:05.000000Z"))
	message.SetHostname(m.Host).SetAppname(m.Program).SetMsgID(m.ID)
	message.Message = new(strings.ToValidUTF8(lineBreaks.Replace(m.Text[:min(len(m.Text), maxTextBytes)]), "?"))
	return message.String()
}

// Conn is a connection to a server. It is not safe for concurrent use.
type Conn struct {
	net.Conn
	datagrams bool
}

// Dial connects to the server. roots verifies a TLS server, and nil means the host's CAs.
func (s Server) Dial(ctx context.Context, roots *x509.CertPool) (*Conn, error) {
	dialer := &net.Dialer{Timeout: timeout}
	dial, network := dialer.DialContext, s.Protocol
	if s.Protocol == "tls" {
		dial, network = (&tls.Dialer{NetDialer: dialer, Config: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}).DialContext, "tcp"
	}
	conn, err := dial(ctx, network, s.Address)
	if err != nil {
		return nil, fmt.Errorf("connect to the syslog server %s: %w", s.Address, err)
	}
	return &Conn{Conn: conn, datagrams: s.Protocol == "udp"}, nil
}

// Send writes the messages. The protocol has no acknowledgement, so success means only that the kernel took them.
func (c *Conn) Send(messages ...Message) error {
	if err := c.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	var stream []byte
	for _, m := range messages {
		line, err := m.format()
		if err != nil {
			return fmt.Errorf("format a syslog message: %w", err)
		}
		if !c.datagrams {
			stream = fmt.Appendf(stream, "%d %s", len(line), line)
		} else if err := c.write([]byte(line)); err != nil {
			return err
		}
	}
	if len(stream) == 0 {
		return nil
	}
	return c.write(stream)
}

func (c *Conn) write(data []byte) error {
	if _, err := c.Write(data); err != nil {
		return fmt.Errorf("send to the syslog server %s: %w", c.RemoteAddr(), err)
	}
	return nil
}
