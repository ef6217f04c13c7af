package pki

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
)

func TestFormatName_ActiveDirectorySubject(t *testing.T) {
	chain, _ := testca.NewRoot(t).Issue("/DC=com/DC=example/CN=Issuing/emailAddress=pki@example.com", testca.Subordinate)
	certs, err := ParseCerts(chain)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := FormatName(certs[0].Subject), "emailAddress=pki@example.com,CN=Issuing,DC=example,DC=com"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
