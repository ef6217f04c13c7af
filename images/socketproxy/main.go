// Command socketproxy joins each connection to a unix socket with one to a TCP port. It listens at
// both.
//
// Kubernetes' tests of resource claims run their driver in the test's own process. On the
// node they start the proxy mode of the host path CSI driver, and connect to its port in
// advance, by port forwarding. This is that mode alone, with the same flags.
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
	// The port first: a second proxy fails here, and leaves the socket to the first.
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
		go pass(client, server)
		go pass(server, client)
	}
}

// pass copies until either side ends, and then ends both.
func pass(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
	_ = from.Close()
}
