package discard

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func TestResetStalledConnections_SocketOfAnExitedProcess(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			t.Parallel()
			listener, err := net.Listen("tcp", address)
			must(t, err)
			defer listener.Close()
			connect := func() (client, server net.Conn) {
				client, err := net.Dial("tcp", listener.Addr().String())
				must(t, err)
				server, err = listener.Accept()
				must(t, err)
				t.Cleanup(func() { client.Close(); server.Close() })
				return client, server
			}
			idle, _ := connect()
			stalled, server := connect()
			for written := 0; err == nil || written == 0; { // The server does not read, so the send queue fills up.
				must(t, stalled.SetWriteDeadline(time.Now().Add(300*time.Millisecond)))
				var n int
				n, err = stalled.Write(make([]byte, 16<<20))
				written += n
			}
			must(t, stalled.Close())
			toServer := func(to netip.AddrPort) bool { return to.String() == listener.Addr().String() }
			poll.UntilEqual(t, time.Minute, "the number of connections", 1, func() int {
				must(t, resetStalledConnections(t.Context(), toServer))
				left, err := listConnections(toServer)
				must(t, err)
				return len(left)
			})
			must(t, server.SetReadDeadline(time.Now().Add(time.Minute)))
			if _, err := io.Copy(io.Discard, server); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the server's read ended with %v, want a reset", err)
			}
			if _, err := idle.Write([]byte("x")); err != nil {
				t.Errorf("the idle connection was reset too: %v", err)
			}
		})
	}
}
