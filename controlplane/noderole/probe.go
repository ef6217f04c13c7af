package noderole

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const (
	defaultKubeletPort = 10250
	probeTimeout       = 5 * time.Second
)

// candidatePorts returns the ports on which a node may be serving at a peer's address, with the default port first. The
// default port is tried for any node, because a host's node and peer may use different networks.
func candidatePorts(nodes []*corev1.Node, address string) []int {
	var ports []int
	for _, node := range nodes {
		switch port := int(node.Status.DaemonEndpoints.KubeletEndpoint.Port); {
		case port == 0 || slices.Contains(ports, port):
		case port == defaultKubeletPort:
			ports = slices.Insert(ports, 0, port)
		case slices.Contains(node.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: address}):
			ports = append(ports, port)
		}
	}
	return ports
}

// probeNode returns the name of the node that completes a TLS handshake at an address. It sends no request.
func probeNode(ctx context.Context, roots *x509.CertPool, address string, port int) (string, error) {
	// The server's name is not known in advance, so verifiedNodeName checks the certificate.
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12}}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(port)))
	if err != nil {
		return "", err
	}
	chain := conn.(*tls.Conn).ConnectionState().PeerCertificates
	_ = conn.Close() // Only the handshake was needed.
	return verifiedNodeName(chain, roots, address, port)
}

// verifiedNodeName returns the name in a node's serving certificate, which was presented at address and port.
func verifiedNodeName(chain []*x509.Certificate, roots *x509.CertPool, address string, port int) (string, error) {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, certificate := range chain[1:] {
		options.Intermediates.AddCert(certificate)
	}
	if port != defaultKubeletPort {
		// A node reported this port, and it could be a NodePort that leads to another host. The certificate must therefore
		// also be valid for the peer's address, which the CSR approver reserves for the peer's host.
		options.DNSName = address
	}
	if _, err := chain[0].Verify(options); err != nil {
		return "", err
	}
	name, isNode := strings.CutPrefix(chain[0].Subject.CommonName, "system:node:")
	if !isNode || !slices.Contains(chain[0].Subject.Organization, "system:nodes") {
		return "", fmt.Errorf("the certificate of %s does not belong to a node", chain[0].Subject)
	}
	return name, nil
}
