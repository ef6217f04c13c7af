package daemons

import (
	"fmt"
	"net"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// testPortLifetime is how long a peer has to connect to a test port.
const testPortLifetime = 30 * time.Second

// openTestPort listens on the port that the next OSD, manager or metadata server would get, until a peer has connected.
func openTestPort() (uint16, error) {
	for port := cephapi.FirstDaemonPort; port <= cephapi.LastDaemonPort; port++ {
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{Port: port})
		if err != nil {
			continue
		}
		timer := time.AfterFunc(testPortLifetime, func() { _ = listener.Close() })
		go func() {
			defer timer.Stop()
			defer listener.Close()
			if conn, err := listener.Accept(); err == nil {
				_ = conn.Close()
			}
		}()
		return uint16(port), nil
	}
	return 0, fmt.Errorf("no TCP port from %d to %d is free for Ceph's daemons", cephapi.FirstDaemonPort, cephapi.LastDaemonPort)
}
