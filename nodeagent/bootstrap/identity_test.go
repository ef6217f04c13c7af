package bootstrap

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"maps"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func writeServingCertificate(t *testing.T, p Paths, ip string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{IPAddresses: []net.IP{net.ParseIP(ip)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	keyPEM, err := encodeKey(key)
	must(t, err)
	must(t, writePair(p.ServingCert(), append(pki.EncodeCert(der), keyPEM...)))
}

func TestCheckIdentity_DistinguishesClonesFromReinstalledHosts(t *testing.T) {
	const localAddress, remoteAddress = "127.0.0.1", "203.0.113.99"
	original := machineIdentity{"id", "uuid"}
	for _, c := range []struct {
		name, nodeIP string
		current      machineIdentity
		want         health.Status
	}{
		{"changed address", remoteAddress, original, health.StatusOK},
		{"unreadable system UUID", remoteAddress, machineIdentity{"id", ""}, health.StatusOK},
		{"reinstalled host", localAddress, machineIdentity{"new", "uuid"}, health.StatusWarning},
		{"copied state", remoteAddress, machineIdentity{"new", ""}, health.StatusFailed},
		{"cloned virtual machine", remoteAddress, machineIdentity{"id", "new"}, health.StatusFailed},
	} {
		p := Paths{t.TempDir()}
		must(t, os.Mkdir(p.Root+"/pki", 0o700))
		writeServingCertificate(t, p, c.nodeIP)
		if got := p.checkIdentity(c.current); got.Status != health.StatusOK {
			t.Errorf("%s, with the state of an earlier release: got %v, want ok", c.name, got)
		}
		must(t, p.saveIdentity(original))
		must(t, p.AdoptIdentity()) // It must not replace the record.
		if got := p.checkIdentity(c.current); got.Status != c.want {
			t.Errorf("%s: got %s (%v), want %s", c.name, got.Status, got, c.want)
		}
		must(t, p.refreshIdentity(c.current))
		if got := p.checkIdentity(c.current); got.Status != health.StatusOK {
			t.Errorf("%s, after a refresh: got %v, want ok", c.name, got)
		}
	}
}

func TestJoin_RefusesAClone(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must(t, s.join(t))
	s.host.machineID = "clone"
	before := tree(t, s.dir)
	s.api.denyTokens = "Node n1 is in the cluster and ready."
	for force, want := range map[bool]string{false: "noded reset", true: "in the cluster and ready"} {
		s.o.Force = force
		if err := s.join(t); err == nil || !strings.Contains(err.Error(), want) || !maps.Equal(before, tree(t, s.dir)) {
			t.Errorf("force=%v: got %v, want %q and no change", force, err, want)
		}
	}
	s.api.denyTokens = "" // The original host is gone, so a forced join succeeds and makes this host the node.
	for _, s.o.Force = range []bool{true, false} {
		must(t, s.join(t))
	}
}

func TestJoin_ForceKeepsTheRegisteredAddress(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	p := Paths{s.o.Root}
	must(t, s.join(t))
	writeServingCertificate(t, p, "203.0.113.99")
	s.o.Force = true
	must(t, s.join(t))
	if got := p.CertifiedAddresses(); len(got) != 1 || got[0].String() != "203.0.113.99" {
		t.Errorf("got %v, want 203.0.113.99", got)
	}
}
