package preflight

import (
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestPortConflict_IgnoresTheDaemonItself(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	self, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Fatal(err)
	}
	if err := PortConflict(strings.TrimSpace(string(self)), "port", listener.Addr().String()); err != nil {
		t.Errorf("the daemon's own port: %v", err)
	}
	if PortConflict("noded", "port", listener.Addr().String()) == nil {
		t.Error("got no error for another program's port")
	}
}

func TestOtherUsersOf_FindsAListenerWithoutItsProcess(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	sockets := listeningSockets(strconv.Itoa(listener.Addr().(*net.TCPAddr).Port))
	if got := otherUsersOf(sockets, os.Geteuid()); len(got) != 0 {
		t.Errorf("the socket's own user: got %q, want no owner", got)
	}
	if got := otherUsersOf(sockets, os.Geteuid()+1); len(got) != 1 {
		t.Errorf("another user: got %q, want one owner", got)
	}
}
