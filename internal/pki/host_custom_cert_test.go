package pki

import (
	"net"
	"slices"
	"testing"
	"time"
)

func TestEnsureHost_KeepsAPICertificateIssuedByOperator(t *testing.T) {
	d, now := Dir(t.TempDir()), time.Now()
	servedChains(t, d, newCAGenerations(t, 1, now)...)
	host := Host{Name: "peer", ID: "1", ServiceIP: net.IPv4(10, 96, 0, 1), Addresses: []net.IP{net.IPv4(192, 0, 2, 1)}}
	leaf := host.certSpecs("api.example.com")[0].leaf
	leaf.Organizations = []string{"Example"}
	ca, err := d.Authority()
	noError(t, err)
	cert, key, err := ca.Issue(leaf, now)
	noError(t, err)
	noError(t, WriteFile(d.APIServer().Cert, cert, 0o644))
	noError(t, WriteFile(d.APIServer().Key, key, 0o600))

	issued, err := EnsureHost(d, host, now)
	noError(t, err)
	if slices.Contains(issued, "apiserver") {
		t.Errorf("got the new certificates %v, want the API certificate to be kept", issued)
	}
}
