package reachability

import (
	"context"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestMayBeListening_OpenSilentAndClosedPort(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // The kernel's default timeout is longer.
	defer cancel()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	expect := func(port string, want bool) {
		t.Helper()
		if got := mayBeListening(ctx, l.Addr().String()); got != want {
			t.Errorf("%s port: got %v, want %v", port, got, want)
		}
	}
	expect("open", true)
	raw, err := l.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	// The first connection now fills the accept queue, so the kernel drops further SYNs.
	if controlErr := raw.Control(func(fd uintptr) { err = unix.Listen(int(fd), 0) }); controlErr != nil || err != nil {
		t.Fatal(controlErr, err)
	}
	expect("silent", false)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	expect("closed", false)
}
