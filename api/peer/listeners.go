package peer

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
)

// EtcdDisabled reports whether the TCP port of the etcd API is closed.
func (c *Config) EtcdDisabled() bool { return c.EtcdListenAddress == "none" }

// EtcdAddress returns the IP address that the etcd API binds to, or "" if its port is closed.
func (c *Config) EtcdAddress() string {
	if c.EtcdDisabled() {
		return ""
	}
	return cmp.Or(c.EtcdListenAddress, c.ListenAddress)
}

// PeerAddress returns the IP address that Raft binds to.
func (c *Config) PeerAddress() string { return cmp.Or(c.PeerListenAddress, c.ListenAddress) }

// EtcdURLs returns the client URLs of a peer with the given advertised address, for etcd's member list.
func (c *Config) EtcdURLs(advertised string) []string {
	if c.EtcdDisabled() {
		return nil
	}
	if ip := net.ParseIP(c.EtcdListenAddress); ip != nil && !ip.IsUnspecified() {
		advertised = ip.String()
	}
	return []string{"https://" + net.JoinHostPort(advertised, strconv.Itoa(c.EtcdPort))}
}

// CheckPeerAddress rejects a peerListenAddress at which the other peers would not reach this one.
func (c *Config) CheckPeerAddress(advertised string) error {
	if ip := net.ParseIP(c.PeerListenAddress); ip != nil && !ip.IsUnspecified() && !ip.Equal(net.ParseIP(advertised)) {
		return fmt.Errorf("peerListenAddress is %s, but the other peers connect to %s: set that address in %s, or remove the key", ip, advertised, DefaultConfigPath)
	}
	return nil
}

func (c *Config) validateListeners() error {
	if c.EtcdListenAddress != "" && !c.EtcdDisabled() && net.ParseIP(c.EtcdListenAddress) == nil {
		return fmt.Errorf("etcdListenAddress: %q is neither an IP address nor none", c.EtcdListenAddress)
	}
	if c.PeerListenAddress != "" && net.ParseIP(c.PeerListenAddress) == nil {
		return fmt.Errorf("peerListenAddress: %q is not an IP address", c.PeerListenAddress)
	}
	return nil
}
