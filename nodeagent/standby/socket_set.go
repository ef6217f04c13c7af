package standby

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/sockets"
)

const (
	tablesSocket = "nftables"
	// maxSockets is FileDescriptorStoreMax in both units.
	maxSockets = 8
	// namesSize is the size of the message that names the sockets. It is fixed, so that a read ends before the JSON.
	namesSize = 512
)

// dnsSocket returns the name of a DNS socket in the descriptor store. 0.2.0 uses the same names, so the sockets survive an
// upgrade and a rollback.
func dnsSocket(addr netip.Addr, protocol string) string {
	return "dns-" + strings.ReplaceAll(addr.String(), ":", "_") + "-" + protocol
}

// socketSet has descriptors by name. They are no os.Files, because Go's poller would wake the standby for each query that
// noded answers.
type socketSet map[string]int

// inheritSockets takes over files from the descriptor store, and closes them.
func inheritSockets(files []*os.File) (socketSet, error) {
	set := socketSet{}
	var errs []error
	for _, file := range files {
		errs = append(errs, set.add(file.Name(), file), file.Close())
	}
	return set, errors.Join(errs...)
}

// add stores a duplicate of the socket's descriptor.
func (s socketSet) add(name string, socket syscall.Conn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var addErr error
	if err := raw.Control(func(fd uintptr) { addErr = s.addDescriptor(name, int(fd)) }); err != nil {
		return err
	}
	return addErr
}

func (s socketSet) addDescriptor(name string, fd int) error {
	duplicate, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("duplicate the socket %s: %w", name, err)
	}
	s.remove(name)
	s[name] = duplicate
	return nil
}

func (s socketSet) clone() (socketSet, error) {
	clone := socketSet{}
	for name, fd := range s {
		if err := clone.addDescriptor(name, fd); err != nil {
			clone.close()
			return nil, err
		}
	}
	return clone, nil
}

// file returns a duplicate of a socket, which the caller closes.
func (s socketSet) file(name string) (*os.File, error) {
	fd, found := s[name]
	if !found {
		return nil, fmt.Errorf("socket %s: %w", name, os.ErrNotExist)
	}
	duplicate := socketSet{}
	if err := duplicate.addDescriptor(name, fd); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(duplicate[name]), name), nil
}

// dnsFiles returns duplicates of both DNS sockets in the form of clusterdns.Config.Inherited.
func (s socketSet) dnsFiles(addr netip.Addr) (map[string]*os.File, error) {
	udp, err := s.file(dnsSocket(addr, "udp"))
	if err != nil {
		return nil, err
	}
	tcp, err := s.file(dnsSocket(addr, "tcp"))
	if err != nil {
		return nil, errors.Join(err, udp.Close())
	}
	return map[string]*os.File{"udp": udp, "tcp": tcp}, nil
}

// shares reports whether both sets have the same socket under a name.
func (s socketSet) shares(other socketSet, name string) bool {
	a, inFirst := s[name]
	b, inSecond := other[name]
	var first, second unix.Stat_t
	return inFirst && inSecond && unix.Fstat(a, &first) == nil && unix.Fstat(b, &second) == nil && first.Ino == second.Ino
}

// store gives a socket to systemd.
func (s socketSet) store(name string) error {
	file, err := s.file(name)
	if err != nil {
		return err
	}
	defer file.Close()
	return sockets.Keep(name, file)
}

// storeInPlaceOf changes the unit's descriptor store from previous to s.
func (s socketSet) storeInPlaceOf(previous socketSet) error {
	for name := range previous {
		if !s.shares(previous, name) {
			sockets.Forget(name)
		}
	}
	var errs []error
	for name := range s {
		if !s.shares(previous, name) {
			errs = append(errs, s.store(name))
		}
	}
	return errors.Join(errs...)
}

func (s socketSet) remove(name string) {
	if fd, found := s[name]; found {
		unix.Close(fd)
		delete(s, name)
	}
}

func (s socketSet) close() {
	for name := range s {
		s.remove(name)
	}
}

func (s socketSet) send(conn *net.UnixConn) error {
	var names []string
	var fds []int
	for name, fd := range s {
		names, fds = append(names, name), append(fds, fd)
	}
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	_, _, err := conn.WriteMsgUnix(fmt.Appendf(nil, "%-*s", namesSize, strings.Join(names, " ")), rights, nil)
	return err
}

func receiveSockets(conn *net.UnixConn) (socketSet, error) {
	text, control := make([]byte, namesSize), make([]byte, unix.CmsgSpace(4*maxSockets))
	n, controlLength, _, _, err := conn.ReadMsgUnix(text, control)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, io.EOF
	}
	messages, err := unix.ParseSocketControlMessage(control[:controlLength])
	if err != nil {
		return nil, err
	}
	var fds []int
	for i := range messages {
		rights, _ := unix.ParseUnixRights(&messages[i]) // Other messages carry no descriptors.
		fds = append(fds, rights...)
	}
	set, names := socketSet{}, strings.Fields(string(text[:n]))
	for i, fd := range fds {
		if i < len(names) {
			set.remove(names[i])
			set[names[i]] = fd
		} else {
			unix.Close(fd)
		}
	}
	if n != namesSize || len(names) != len(fds) {
		set.close()
		return nil, fmt.Errorf("got %d sockets for %d names in a message of %d bytes", len(fds), len(names), n)
	}
	return set, nil
}
