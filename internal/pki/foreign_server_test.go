package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
)

func TestPinnedTLS_ServerWithoutCA(t *testing.T) {
	err := PinnedTLS("", nil).VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}})
	if !errors.Is(err, ErrWrongCluster) || !strings.Contains(err.Error(), "not a Tripod peer") {
		t.Errorf("got %v, want ErrWrongCluster with the reason that the server is no peer", err)
	}
}
