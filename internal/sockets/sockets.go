// Package sockets has systemd hold a service's sockets while the service restarts,
// however it ended: clients wait then and are not refused. The unit needs
// FileDescriptorStoreMax.
package sockets

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/coreos/go-systemd/v22/activation"
	systemd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// Inherited are the sockets that systemd kept from an earlier run under names that
// begin with prefix, by the rest of their names. All others are given up: they are
// another configuration's.
func Inherited(prefix string) map[string]*os.File {
	out := map[string]*os.File{}
	for _, f := range All() {
		if name, ok := strings.CutPrefix(f.Name(), legal(prefix)); ok && prefix != "" && out[name] == nil {
			out[name] = f
			continue
		}
		f.Close()
		Forget(f.Name())
	}
	return out
}

// All returns every socket that systemd kept from an earlier run, with the name under which it is stored. Only the first
// call of All or Inherited in a process gets them.
func All() []*os.File { return activation.Files(true) }

// Forget makes systemd close the sockets with this name.
func Forget(name string) {
	_, _ = systemd.SdNotify(false, "FDSTOREREMOVE=1\nFDNAME="+legal(name)) // This fails outside of systemd.
}

// Keep has systemd hold a socket; outside of systemd it does nothing.
func Keep(name string, s syscall.Conn) error {
	at := os.Getenv("NOTIFY_SOCKET")
	if at == "" {
		return nil
	}
	to, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("give socket %s to systemd: %w", name, err)
	}
	defer unix.Close(to)
	raw, err := s.SyscallConn()
	if err != nil {
		return fmt.Errorf("give socket %s to systemd: %w", name, err)
	}
	if cerr := raw.Control(func(fd uintptr) {
		err = unix.Sendmsg(to, []byte("FDSTORE=1\nFDPOLL=0\nFDNAME="+legal(name)), unix.UnixRights(int(fd)), &unix.SockaddrUnix{Name: at}, 0)
	}); cerr != nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("give socket %s to systemd: %w", name, err)
	}
	return nil
}

// legal is a name as systemd takes it: colons, which addresses of IPv6 have, part the names in LISTEN_FDNAMES.
func legal(name string) string { return strings.ReplaceAll(name, ":", "_") }
