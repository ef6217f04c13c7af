package config

import (
	"net"
	"strconv"
)

// APIAddress is where the node's API listens, as HOST:PORT.
func (c Config) APIAddress() string { return net.JoinHostPort(c.Address, strconv.Itoa(c.Port)) }

// HealthAddress returns the loopback address of the health endpoint, as HOST:PORT.
func (c Config) HealthAddress() string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(c.HealthPort))
}
