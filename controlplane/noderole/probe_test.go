package noderole

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const peerAddress = "192.0.2.11"

func TestVerifiedNodeName_NeedsATrustedServingCertificate(t *testing.T) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		port      int
		change    func(*x509.Certificate)
		untrusted bool
		want      string
	}{
		"default port":                      {port: defaultKubeletPort, want: "n"},
		"other port without the peer's SAN": {port: 30080},
		"other port with the peer's SAN":    {port: 11250, change: func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(peerAddress)} }, want: "n"},
		"another CA":                        {port: defaultKubeletPort, untrusted: true},
		"client certificate":                {port: defaultKubeletPort, change: func(c *x509.Certificate) { c.ExtKeyUsage[0] = x509.ExtKeyUsageClientAuth }},
		"not a node's name":                 {port: defaultKubeletPort, change: func(c *x509.Certificate) { c.Subject.CommonName = "n" }},
		"not a node's group":                {port: defaultKubeletPort, change: func(c *x509.Certificate) { c.Subject.Organization = nil }},
	} {
		template := &x509.Certificate{
			Subject:   pkix.Name{CommonName: "system:node:n", Organization: []string{"system:nodes"}},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}
		if c.change != nil {
			c.change(template)
		}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
		if err != nil {
			t.Fatal(err)
		}
		chain, err := x509.ParseCertificates(der)
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		if !c.untrusted {
			roots.AddCert(chain[0])
		}
		if got, err := verifiedNodeName(chain, roots, peerAddress, c.port); got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: got %q and error %v, want %q", name, got, err, c.want)
		}
	}
}

func TestCandidatePorts_DefaultPortComesFirst(t *testing.T) {
	node := func(address string, port int32) *corev1.Node {
		n := &corev1.Node{Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}}}
		n.Status.DaemonEndpoints.KubeletEndpoint.Port = port
		return n
	}
	nodes := []*corev1.Node{node(peerAddress, 0), node(peerAddress, 11250), node("192.0.2.12", 12250), node("192.0.2.13", 10250), node("192.0.2.14", 10250)}
	if got, want := candidatePorts(nodes, peerAddress), []int{10250, 11250}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
