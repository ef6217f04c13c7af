// Package hostport joins and splits addresses of the form HOST:PORT.
package hostport

import (
	"net"
	"strconv"
)

// Host returns the host of an address, or "" if the address is malformed.
func Host(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// Join joins a host and a port number.
func Join(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
