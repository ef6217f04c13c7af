// Command socketproxy listens on a Unix socket and a TCP port, and pairs each connection to one with a connection to
// the other.
//
// Kubernetes' DRA tests run their driver inside the test process. On the node they start the hostpath CSI driver in
// proxy mode and connect to its port in advance through port forwarding. This command implements only that mode, with
// the same flags.
package main

import (
	"errors"
	"flag"
	"io"
	"log"
	"net"
	"os"
	"strings"
)

func main() {
	socket := flag.String("endpoint", "", "path of the unix socket")
	port := flag.String("proxy-endpoint", "", "tcp://HOST:PORT")
	flag.Int("v", 0, "has no effect")
	flag.Parse()
	log.Fatal(run(strings.TrimPrefix(*socket, "unix://"), strings.TrimPrefix(*port, "tcp://")))
}

func run(socket, port string) error {
	if socket == "" || port == "" {
		return errors.New("both --endpoint and --proxy-endpoint are needed")
	}
	// Listen on the port first, so that a second proxy fails before it removes the first proxy's socket.
	servers, err := net.Listen("tcp", port)
	if err != nil {
		return err
	}
	if err := os.Remove(socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	clients, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	for {
		client, err := clients.Accept()
		if err != nil {
			return err
		}
		server, err := servers.Accept()
		if err != nil {
			return err
		}
		go forward(client, server)
		go forward(server, client)
	}
}

// forward copies data until either connection closes, and then closes both.
func forward(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
	_ = from.Close()
}
