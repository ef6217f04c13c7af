// Package testca runs a site's certificate authority for tests, with the openssl command.
package testca

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Subordinate holds the usual extensions of a subordinate CA, in the syntax of OpenSSL's configuration.
const Subordinate = "basicConstraints=critical,CA:TRUE,pathlen:0\nkeyUsage=critical,digitalSignature,keyCertSign,cRLSign\n"

// CA is a root or an intermediate CA. Its methods fail the test on errors. All data is PEM.
type CA struct {
	// Chain is the CA's certificate, followed by those of its issuers.
	Chain []byte
	t     testing.TB
	key   []byte
}

// NewRoot creates a root CA with an RSA key.
func NewRoot(t testing.TB) *CA {
	t.Helper()
	key := OpenSSL(t, "genrsa", "2048")
	return &CA{t: t, key: key, Chain: OpenSSL(t, "req", "-x509", "-key", File(t, key), "-days", "7300", "-subj", "/O=Example/CN=Example Root")}
}

// NewIntermediate creates a CA below c.
func (c *CA) NewIntermediate(extensions string) *CA {
	c.t.Helper()
	chain, key := c.Issue("/O=Example/CN=Example Issuing CA", extensions)
	return &CA{t: c.t, key: key, Chain: chain}
}

// Issue creates a key, and returns it with its certificate and chain.
func (c *CA) Issue(subject, extensions string) (chain, key []byte) {
	c.t.Helper()
	key = OpenSSL(c.t, "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")
	return c.Sign(OpenSSL(c.t, "req", "-new", "-key", File(c.t, key), "-subj", subject), extensions), key
}

// Sign returns a certificate for five years, followed by its chain. flags are passed to `openssl x509`.
func (c *CA) Sign(csr []byte, extensions string, flags ...string) []byte {
	c.t.Helper()
	args := []string{"x509", "-req", "-in", File(c.t, csr), "-CA", File(c.t, c.Chain), "-CAkey", File(c.t, c.key), "-days", "1825", "-extfile", File(c.t, []byte(extensions))}
	return slices.Concat(OpenSSL(c.t, append(args, flags...)...), c.Chain)
}

// File writes a temporary file and returns its path.
func File(t testing.TB, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// OpenSSL runs openssl and returns its standard output.
func OpenSSL(t testing.TB, args ...string) []byte {
	t.Helper()
	prerequisite.Programs(t, "openssl")
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "openssl", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("openssl %q: %v\n%s", args, err, &stderr)
	}
	return out
}
