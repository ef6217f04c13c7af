package ipvs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// maxBatch is the number of requests in one system call. If they all fail, the errors still fit into the socket's
	// default receive buffer.
	maxBatch = 64
	// receiveSize is the size of the largest datagram that the kernel builds for a dump.
	receiveSize = 32 << 10
)

var native = binary.NativeEndian

// message is a buffer in which netlink requests are encoded. See netlink(7) for the format.
type message struct{ b []byte }

func align(n int) int { return (n + 3) &^ 3 }

// attr appends an attribute. The padding consists of zeros.
func (m *message) attr(typ uint16, value ...byte) {
	m.b = native.AppendUint16(native.AppendUint16(m.b, uint16(4+len(value))), typ)
	m.b = append(m.b, value...)
	for len(m.b)%4 != 0 {
		m.b = append(m.b, 0)
	}
}

func (m *message) uint16(typ, v uint16) { m.attr(typ, native.AppendUint16(make([]byte, 0, 2), v)...) }
func (m *message) uint32(typ uint16, v uint32) {
	m.attr(typ, native.AppendUint32(make([]byte, 0, 4), v)...)
}
func (m *message) port(typ, port uint16)       { m.attr(typ, byte(port>>8), byte(port)) }
func (m *message) string(typ uint16, s string) { m.attr(typ, []byte(s+"\x00")...) }

// nested appends an attribute that contains the attributes that fill appends.
func (m *message) nested(typ uint16, fill func()) {
	start := len(m.b)
	m.attr(typ | unix.NLA_F_NESTED)
	fill()
	native.PutUint16(m.b[start:], uint16(len(m.b)-start))
}

// attributes iterates over the types and values of encoded attributes.
func attributes(b []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for rest := b; len(rest) >= 4; {
			n, typ := int(native.Uint16(rest)), native.Uint16(rest[2:])&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER)
			if n < 4 || n > len(rest) || !yield(typ, rest[4:n]) {
				return
			}
			rest = rest[min(align(n), len(rest)):]
		}
	}
}

// attribute returns the value of the first attribute of a type, or nil.
func attribute(b []byte, want uint16) []byte {
	for typ, value := range attributes(b) {
		if typ == want {
			return value
		}
	}
	return nil
}

// socket is a netlink socket that sends requests in batches and reuses its buffers. It is not safe for concurrent use.
//
// The kernel handles requests within the sender's system call, and builds each part of a dump within the call that
// receives the previous part. The socket therefore never waits, and needs no acknowledgements.
type socket struct {
	fd  int
	seq uint32
	out message
	in  []byte
}

// openSocket opens a socket in the network namespace of the calling thread.
func openSocket(protocol int) (*socket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket: %w", err)
	}
	return &socket{fd: fd, in: make([]byte, receiveSize)}, nil
}

func (s *socket) close() {
	if s != nil && s.fd >= 0 {
		_ = unix.Close(s.fd)
		s.fd = -1
	}
}

func (s *socket) queue(typ, flags uint16, encode func(*message)) {
	start := len(s.out.b)
	s.out.b = append(s.out.b, make([]byte, unix.NLMSG_HDRLEN)...)
	encode(&s.out)
	s.seq++
	header := s.out.b[start:]
	native.PutUint32(header, uint32(len(header)))
	native.PutUint16(header[4:], typ)
	native.PutUint16(header[6:], flags|unix.NLM_F_REQUEST)
	native.PutUint32(header[8:], s.seq)
}

// reply is a message from the kernel. body is only valid until the next one is received.
type reply struct {
	request    int // the index of the request in its batch
	typ, flags uint16
	body       []byte
}

// err returns the error that a reply reports, if any.
func (r reply) err() error {
	if (r.typ == unix.NLMSG_ERROR || r.typ == unix.NLMSG_DONE) && len(r.body) >= 4 {
		if code := int32(native.Uint32(r.body)); code < 0 {
			return syscall.Errno(-code)
		}
	}
	return nil
}

// exchange sends the n queued requests, and passes their replies to handle until it returns false or none is left.
func (s *socket) exchange(n int, handle func(reply) bool) error {
	_, err := unix.Write(s.fd, s.out.b)
	s.out.b = s.out.b[:0]
	if err != nil {
		return fmt.Errorf("send a netlink request: %w", err)
	}
	first := s.seq - uint32(n) + 1
	for {
		size, err := unix.Read(s.fd, s.in)
		if err == unix.EAGAIN {
			return nil
		} else if err != nil {
			return fmt.Errorf("receive a netlink reply: %w", err)
		}
		for b := s.in[:size]; len(b) >= unix.NLMSG_HDRLEN; {
			length := int(native.Uint32(b))
			if length < unix.NLMSG_HDRLEN || length > len(b) {
				return errors.New("a netlink reply is truncated")
			}
			// Other sequence numbers are left over from an exchange that failed.
			if i := native.Uint32(b[8:]) - first; i < uint32(n) &&
				!handle(reply{int(i), native.Uint16(b[4:]), native.Uint16(b[6:]), b[unix.NLMSG_HDRLEN:length]}) {
				return nil
			}
			b = b[min(align(length), len(b)):]
		}
	}
}

// sendAll sends one request for each item, in order. It calls failed, which must not use the socket, for each request
// that the kernel refuses, and returns the first error that failed returns. Some later items may then have been applied.
func sendAll[T any](s *socket, typ, flags uint16, items []T, encode func(*message, T), failed func(T, error) error) (err error) {
	for len(items) > 0 && err == nil {
		batch := items[:min(len(items), maxBatch)]
		items = items[len(batch):]
		for _, item := range batch {
			s.queue(typ, flags, func(m *message) { encode(m, item) })
		}
		socketErr := s.exchange(len(batch), func(r reply) bool {
			if err == nil && r.err() != nil {
				err = failed(batch[r.request], r.err())
			}
			return true
		})
		if socketErr != nil {
			return socketErr
		}
	}
	return err
}

// query sends one request and passes the body of each reply to decode. flags is 0 or unix.NLM_F_DUMP. It returns
// netlink.ErrDumpInterrupted if the kernel reports that the objects changed during a dump.
func (s *socket) query(typ, flags uint16, encode func(*message), decode func([]byte)) (err error) {
	s.queue(typ, flags, encode)
	var complete, interrupted bool
	socketErr := s.exchange(1, func(r reply) bool {
		interrupted = interrupted || r.flags&unix.NLM_F_DUMP_INTR != 0
		if r.typ == unix.NLMSG_ERROR || r.typ == unix.NLMSG_DONE {
			complete, err = true, r.err()
		} else {
			decode(r.body)
			complete = flags == 0
		}
		return !complete
	})
	switch {
	case socketErr != nil:
		return socketErr
	case !complete:
		return errors.New("a netlink reply is incomplete")
	case err == nil && interrupted:
		return netlink.ErrDumpInterrupted
	}
	return err
}
