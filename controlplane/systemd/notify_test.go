package systemd

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// The API server unsets NOTIFY_SOCKET when it starts. If the watchdog pings stopped then, systemd would kill the peer.
func TestNotify_AfterSocketVariableIsUnset(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	old := notifySocket
	defer func() { notifySocket = old }()
	notifySocket = path
	t.Setenv(notifySocketEnv, path)
	os.Unsetenv(notifySocketEnv)
	Notify("WATCHDOG=1")
	if err := l.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 100)
	n, err := l.Read(b)
	if err != nil || string(b[:n]) != "WATCHDOG=1" {
		t.Fatalf("got the notification %q, %v, want WATCHDOG=1", b[:n], err)
	}
}
