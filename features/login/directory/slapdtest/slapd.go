// Package slapdtest runs Debian's slapd with the people and groups of people.ldif. The package is only unpacked, because
// installing it would start a server on the machine.
package slapdtest

import (
	_ "embed"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const (
	// Password is that of every person.
	Password = `correct (horse) * \ battery`
	// BindPassword is that of the account for searches.
	BindPassword = "password-for-searches"
	// SpecialName has the characters that are special in a filter or a DN. That person is in the group dev.
	SpecialName = `O'Hara, Zoë (Ops)*\+`
)

var (
	//go:embed people.ldif
	people string
	//go:embed serve.sh
	serveScript string
)

// Files returns the content of a directory in which `sh serve.sh ROOT URLS` runs a server with a certificate for the
// address. ROOT has the unpacked packages.
func Files(t testing.TB, address string) map[string]string {
	t.Helper()
	ca, err := pki.NewAuthority("Directory CA", time.Now())
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "directory", IPs: []net.IP{net.ParseIP(address)}, Server: true}, time.Now())
	must(t, err)
	return map[string]string{
		"serve.sh": serveScript, "ca.crt": string(ca.CertPEM()), "server.crt": string(cert), "server.key": string(key), "bind-password": BindPassword + "\n",
		"people.ldif": strings.NewReplacer("$PASSWORD", Password, "$BIND_PASSWORD", BindPassword, "$SPECIAL", SpecialName).Replace(people),
	}
}

// Config returns the settings for a server whose Files are in dir.
func Config(dir, url string) peer.LDAPConfig {
	return peer.LDAPConfig{
		URLs: []string{url}, CAFile: filepath.Join(dir, "ca.crt"), BindDN: "cn=search,dc=example,dc=com", BindPasswordFile: filepath.Join(dir, "bind-password"),
		UserBase: "ou=people,dc=example,dc=com", GroupBase: "ou=groups,dc=example,dc=com",
	}
}

// Server is a slapd on the loopback interface.
type Server struct {
	// Config uses ldaps://.
	Config      peer.LDAPConfig
	StartTLSURL string
	// Stop kills the server before the test ends.
	Stop func()
}

// Start returns when the server accepts connections.
func Start(t testing.TB) Server {
	t.Helper()
	root, dir := prerequisite.UnpackedPackage(t, "slapd"), t.TempDir()
	for name, content := range Files(t, "127.0.0.1") {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	addresses := freeAddresses(t, 2)
	s := Server{Config: Config(dir, "ldaps://"+addresses[0]), StartTLSURL: "ldap://" + addresses[1]}
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	defer log.Close()
	cmd := exec.Command("sh", "serve.sh", root, s.Config.URLs[0]+" "+s.StartTLSURL)
	cmd.Dir, cmd.Stderr = dir, log
	must(t, cmd.Start())
	s.Stop = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // It may have failed already.
		_ = cmd.Wait()         // This reports the kill.
	})
	t.Cleanup(s.Stop)
	for _, address := range addresses {
		poll.UntilNoError(t, 30*time.Second, "slapd to listen", func() error {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				output, _ := os.ReadFile(log.Name())
				return fmt.Errorf("%w: %s", err, output)
			}
			return conn.Close()
		})
	}
	return s
}

func freeAddresses(t testing.TB, n int) (addresses []string) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
