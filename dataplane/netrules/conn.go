package netrules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	nftablesSubsystem = unix.NFNL_SUBSYS_NFTABLES << 8
	socketBufferSize  = 64 << 20 // large enough to send a whole rule set in one transaction
	replyTimeout      = 30 * time.Second
)

// conn is a netfilter netlink socket, bound to the network namespace of the thread that opened it.
// docs/decisions/0033-own-netlink-encoder.md explains why it does not use a library.
type conn struct {
	fd      int
	seq     uint32
	readBuf []byte
}

func newConn(fd int) *conn { return &conn{fd: fd, readBuf: make([]byte, 256<<10)} }

func dialNetfilter() (*conn, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, fmt.Errorf("open a netfilter netlink socket: %w", err)
	}
	c := newConn(fd)
	fail := func(what string, err error) (*conn, error) {
		unix.Close(fd)
		return nil, fmt.Errorf("%s the netfilter netlink socket: %w", what, err)
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return fail("bind", err)
	}
	for opt, plain := range map[int]int{unix.SO_SNDBUFFORCE: unix.SO_SNDBUF, unix.SO_RCVBUFFORCE: unix.SO_RCVBUF} {
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, opt, socketBufferSize) != nil { // needs CAP_NET_ADMIN in the initial user namespace
			if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, plain, socketBufferSize); err != nil {
				return fail("set the buffer size of", err)
			}
		}
	}
	// Ask the kernel not to copy the failed request into its error replies. Old kernels lack these options.
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_CAP_ACK, 1)
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_EXT_ACK, 1)
	tv := unix.NsecToTimeval(int64(replyTimeout))
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &tv); err != nil {
		return fail("set the timeout of", err)
	}
	return c, nil
}

func (c *conn) close() error { return unix.Close(c.fd) }

// appendHeader appends a netlink header and an nfnetlink header. Call setMessageLength when the message is complete.
func appendHeader(b []byte, typ, flags uint16, seq uint32, family uint8, res uint16) []byte {
	b = binary.NativeEndian.AppendUint32(b, 0)
	b = binary.NativeEndian.AppendUint16(b, typ)
	b = binary.NativeEndian.AppendUint16(b, flags)
	b = binary.NativeEndian.AppendUint32(b, seq)
	b = binary.NativeEndian.AppendUint32(b, 0)
	b = append(b, family, unix.NFNETLINK_V0)
	return binary.BigEndian.AppendUint16(b, res)
}

func setMessageLength(b []byte, at int) {
	binary.NativeEndian.PutUint32(b[at:], uint32(len(b)-at))
}

// message is one netlink message; data starts with the nfgenmsg header and is only valid during the callback.
type message struct {
	typ, flags uint16
	seq        uint32
	data       []byte
}

// errno returns the error code of an NLMSG_ERROR or NLMSG_DONE message. Zero is an acknowledgement.
func (m message) errno() unix.Errno {
	if len(m.data) < 4 {
		return 0
	}
	return unix.Errno(-int32(binary.NativeEndian.Uint32(m.data)))
}

// receive reads one datagram and calls f for each message in it.
func (c *conn) receive(f func(message)) error {
	var n int
	var err error
	for {
		n, _, err = unix.Recvfrom(c.fd, c.readBuf, 0)
		if err != unix.EINTR {
			break
		}
	}
	switch {
	case errors.Is(err, unix.EAGAIN):
		return fmt.Errorf("no answer from nf_tables within %s: %w", replyTimeout, os.ErrDeadlineExceeded)
	case err != nil:
		return os.NewSyscallError("recvfrom", err)
	}
	b := c.readBuf[:n]
	for len(b) >= unix.SizeofNlMsghdr {
		l := int(binary.NativeEndian.Uint32(b))
		if l < unix.SizeofNlMsghdr || l > len(b) {
			return errors.New("malformed netlink message from nf_tables")
		}
		f(message{typ: binary.NativeEndian.Uint16(b[4:]), flags: binary.NativeEndian.Uint16(b[6:]),
			seq: binary.NativeEndian.Uint32(b[8:]), data: b[unix.SizeofNlMsghdr:l]})
		if l = (l + 3) &^ 3; l > len(b) {
			l = len(b)
		}
		b = b[l:]
	}
	return nil
}

func (c *conn) send(b []byte) error {
	if len(b) > socketBufferSize { // If the buffer cannot be enlarged, Sendto reports the error.
		_ = unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, len(b))
	}
	for {
		err := unix.Sendto(c.fd, b, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
		if err != unix.EINTR {
			return os.NewSyscallError("sendto", err)
		}
	}
}

// forEachAttribute calls f for each attribute in b.
func forEachAttribute(b []byte, f func(typ uint16, data []byte)) {
	for len(b) >= 4 {
		l := int(binary.NativeEndian.Uint16(b))
		if l < 4 || l > len(b) {
			return
		}
		f(binary.NativeEndian.Uint16(b[2:])&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER), b[4:l])
		if l = (l + 3) &^ 3; l > len(b) {
			return
		}
		b = b[l:]
	}
}

func cstring(b []byte) string {
	for i, c := range b {
		if c == 0 {
			return string(b[:i])
		}
	}
	return string(b)
}

// errDumpInterrupted means that the rule set changed during a dump, so the result may be inconsistent.
var errDumpInterrupted = errors.New("nf_tables changed during a listing")

// dump lists objects: f is called with each reply's attributes.
func (c *conn) dump(typ uint16, family Family, attrs []byte, f func(attrs []byte)) error {
	c.seq++
	seq := c.seq
	b := appendHeader(nil, nftablesSubsystem|typ, unix.NLM_F_REQUEST|unix.NLM_F_DUMP, seq, uint8(family), 0)
	b = append(b, attrs...)
	setMessageLength(b, 0)
	if err := c.send(b); err != nil {
		return err
	}
	var result error
	for done := false; !done; {
		err := c.receive(func(m message) {
			if m.seq != seq || done {
				return // a late reply to an earlier request
			}
			if m.flags&unix.NLM_F_DUMP_INTR != 0 {
				result = errDumpInterrupted
			}
			switch m.typ {
			case unix.NLMSG_DONE, unix.NLMSG_ERROR:
				done = true
				if e := m.errno(); e != 0 {
					result = e
				}
			default:
				if len(m.data) >= 4 {
					f(m.data[4:])
				}
			}
		})
		if err != nil {
			return err
		}
	}
	return result
}

// dumpIgnoringWrites is dump without errDumpInterrupted. The kernel flags a dump as interrupted when any table changes,
// so a long dump might otherwise never succeed. If the listed objects changed, some may be missing or repeated.
func (c *conn) dumpIgnoringWrites(typ uint16, family Family, attrs []byte, f func(attrs []byte)) error {
	if err := c.dump(typ, family, attrs, f); !errors.Is(err, errDumpInterrupted) {
		return err
	}
	return nil
}

// transaction is a batch under construction.
type transaction struct {
	encoded           []byte
	firstSeq          uint32 // sequence number of the first operation
	opDescriptions    []func() string
	opOwners          []string
	lastMessageOffset int // offset of the last message in b
}

// opError reports that the kernel rejected one operation of a transaction.
type opError struct {
	owner       string
	description string
	err         unix.Errno
}

func (e *opError) Error() string { return fmt.Sprintf("%s: %v", e.description, e.err) }
func (e *opError) Unwrap() error { return e.err }

// beginTransaction starts a transaction. If generation is not 0, the kernel rejects the transaction with ERESTART when the rule
// set has changed since that generation.
func (c *conn) beginTransaction(generation uint32) *transaction {
	const batchGenID = 1 // NFNL_BATCH_GENID
	c.seq++
	t := &transaction{firstSeq: c.seq + 1}
	w := attrEncoder{b: appendHeader(nil, unix.NFNL_MSG_BATCH_BEGIN, unix.NLM_F_REQUEST, c.seq, unix.AF_UNSPEC, unix.NFNL_SUBSYS_NFTABLES)}
	if generation != 0 {
		w.u32(batchGenID, generation)
	}
	t.encoded = w.b
	setMessageLength(t.encoded, 0)
	return t
}

// rulesetGeneration returns the rule set's generation ID, which the kernel increments on every transaction.
func (c *conn) rulesetGeneration() (gen uint32, err error) {
	_, err = c.get(unix.NFT_MSG_GETGEN, unix.AF_UNSPEC, nil, func(b []byte) { gen = uint32Attribute(b, unix.NFTA_GEN_ID) })
	return gen, err
}

// get requests one object, and calls f with its attributes if it exists.
func (c *conn) get(typ uint16, family Family, attrs []byte, f func(attrs []byte)) (found bool, result error) {
	c.seq++
	b := append(appendHeader(nil, nftablesSubsystem|typ, unix.NLM_F_REQUEST, c.seq, uint8(family), 0), attrs...)
	setMessageLength(b, 0)
	if err := c.send(b); err != nil {
		return false, err
	}
	for done := false; !done; {
		err := c.receive(func(m message) {
			if m.seq != c.seq {
				return
			}
			done = true
			switch {
			case m.typ != unix.NLMSG_ERROR && len(m.data) >= 4:
				found = true
				f(m.data[4:])
			case m.errno() != unix.ENOENT:
				result = m.errno()
			}
		})
		if err != nil {
			return false, err
		}
	}
	return found, result
}

// appendOp appends one operation to the transaction. owner and describe are used only to report an error.
func (c *conn) appendOp(t *transaction, typ, flags uint16, f Family, owner string, describe func() string, attrs func(*attrEncoder)) (seq uint32) {
	c.seq++
	t.lastMessageOffset = len(t.encoded)
	w := attrEncoder{b: appendHeader(t.encoded, nftablesSubsystem|typ, unix.NLM_F_REQUEST|flags, c.seq, uint8(f), 0)}
	attrs(&w)
	t.encoded = w.b
	setMessageLength(t.encoded, t.lastMessageOffset)
	t.opDescriptions = append(t.opDescriptions, describe)
	t.opOwners = append(t.opOwners, owner)
	return c.seq
}

// commit sends the batch and waits for the result. If the kernel rejects operations, nothing is applied and the error
// joins one *opError for each of them. echo receives the rules created by operations with NLM_F_ECHO.
func (c *conn) commit(t *transaction, echo func(seq uint32, attrs []byte)) error {
	if len(t.opDescriptions) == 0 {
		return nil
	}
	// The kernel always reports rejected operations. Request an acknowledgement only for the last operation: its reply
	// marks the end of the replies.
	flags := binary.NativeEndian.Uint16(t.encoded[t.lastMessageOffset+6:])
	binary.NativeEndian.PutUint16(t.encoded[t.lastMessageOffset+6:], flags|unix.NLM_F_ACK)
	end := c.seq
	c.seq++
	at := len(t.encoded)
	t.encoded = appendHeader(t.encoded, unix.NFNL_MSG_BATCH_END, unix.NLM_F_REQUEST, c.seq, unix.AF_UNSPEC, unix.NFNL_SUBSYS_NFTABLES)
	setMessageLength(t.encoded, at)
	if err := c.send(t.encoded); err != nil {
		return fmt.Errorf("send %d nf_tables operations: %w", len(t.opDescriptions), err)
	}
	var errs []error
	for done := false; !done; {
		err := c.receive(func(m message) {
			switch {
			case m.seq < t.firstSeq-1 || m.seq > c.seq:
			case m.typ == unix.NLMSG_ERROR:
				i := int(m.seq) - int(t.firstSeq)
				if e := m.errno(); e != 0 && i >= 0 && i < len(t.opDescriptions) {
					errs = append(errs, &opError{owner: t.opOwners[i], description: t.opDescriptions[i](), err: e})
				} else if e != 0 { // The whole batch failed, for example with ENOMEM or EPERM.
					errs = append(errs, e)
					done = true
				}
				if m.seq == end {
					done = true
				}
			case m.typ == nftablesSubsystem|unix.NFT_MSG_NEWRULE && len(m.data) >= 4: // skips the NEWGEN notification
				echo(m.seq, m.data[4:])
			}
		})
		if err != nil {
			return err
		}
	}
	return errors.Join(errs...)
}
