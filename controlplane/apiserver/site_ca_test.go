package apiserver_test

import (
	"fmt"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
)

func TestSiteCA_ServedWithoutRestart(t *testing.T) {
	prerequisite.Programs(t, "openssl")
	c, root := start(t), testca.NewRoot(t)
	all, err := c.dir.Generations()
	if err != nil {
		t.Fatal(err)
	}
	current := all[0]
	current.Bundle.APINames = []string{"api.example.com"}
	if current.NextCAKey, err = pki.NewCAKey(); err != nil {
		t.Fatal(err)
	}
	csr, err := current.NextCARequest("")
	if err != nil {
		t.Fatal(err)
	}
	next, err := current.NextSiteGeneration(root.Sign(csr, testca.Subordinate+"nameConstraints=critical,permitted;DNS:example.com"), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.installCAs(t, next, current)

	for _, client := range []struct{ name, caFile string }{
		{"api.example.com", testca.File(t, root.Chain)},
		{pki.ServerName, testca.File(t, next.Bundle.CA.Cert)},
		{pki.ServerName, testca.File(t, current.Bundle.CA.Cert)},
	} {
		poll.UntilNoError(t, within, "OpenSSL verifies "+client.name, func() error {
			out, err := exec.CommandContext(t.Context(), "openssl", "s_client", "-brief", "-connect", c.address, "-servername", client.name,
				"-verify_hostname", client.name, "-verify_return_error", "-no-CApath", "-no-CAstore", "-CAfile", client.caFile).CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	other := c.anonymous()
	other.CertData, other.KeyData = root.Issue("/O=system:masters/CN=admin", "extendedKeyUsage=clientAuth")
	if code := get(t, other, http.MethodGet, "/api/v1/namespaces"); code != http.StatusUnauthorized {
		t.Errorf("another certificate of the site's root: got status %d, want 401", code)
	}
}
