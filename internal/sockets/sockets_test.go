package sockets

import (
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestASocketIsGivenToSystemd(t *testing.T) {
	at := filepath.Join(t.TempDir(), "notify")
	t.Setenv("NOTIFY_SOCKET", at)
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: at, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := Keep("dns-fd00::a-tcp", l.(syscall.Conn)); err != nil {
		t.Fatal(err)
	}
	text, oob := make([]byte, 100), make([]byte, 100)
	n, m, _, _, err := systemd.ReadMsgUnix(text, oob)
	if err != nil || string(text[:n]) != "FDSTORE=1\nFDPOLL=0\nFDNAME=dns-fd00__a-tcp" {
		t.Fatalf("%q, %v", text[:n], err)
	}
	msgs, err := unix.ParseSocketControlMessage(oob[:m])
	if err != nil || len(msgs) != 1 {
		t.Fatalf("%d messages, %v", len(msgs), err)
	}
	fds, err := unix.ParseUnixRights(&msgs[0])
	if err != nil || len(fds) != 1 {
		t.Fatalf("%v, %v", fds, err)
	}
	f := os.NewFile(uintptr(fds[0]), "dns-tcp")
	defer f.Close()
	same, err := net.FileListener(f)
	if err != nil {
		t.Fatal(err)
	}
	defer same.Close()
	if same.Addr().String() != l.Addr().String() {
		t.Errorf("got a socket of %s, gave one of %s", same.Addr(), l.Addr())
	}
}
