package kubeconfig

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// UseServer makes new kubeconfigs connect to server, which is HOST, HOST:PORT or an https URL. The host must be in the
// API certificate. The port defaults to the API's, or to 443 in a URL. An empty server changes nothing.
func (p *Peer) UseServer(server string) error {
	if server == "" {
		return nil
	}
	host, port, err := p.splitServer(server)
	if err != nil {
		return err
	}
	certPEM, err := os.ReadFile(p.pki.APIServer().Cert)
	if err != nil {
		return fmt.Errorf("read the API certificate: %w", err)
	}
	cert, err := pki.ParseCert(certPEM)
	if err != nil {
		return fmt.Errorf("read the API certificate: %w", err)
	}
	if cert.VerifyHostname(host) != nil {
		return fmt.Errorf("%s is not in this peer's API certificate: add it with `controld certificates names add %s`", host, host)
	}
	p.server = "https://" + net.JoinHostPort(host, port)
	return nil
}

func (p *Peer) splitServer(server string) (host, port string, err error) {
	text, port := server, "443"
	if !strings.Contains(server, "://") {
		text, port = "https://"+server, p.server[strings.LastIndexByte(p.server, ':')+1:]
	}
	if net.ParseIP(server) != nil {
		return server, port, nil
	}
	if u, err := url.Parse(text); err == nil && u.Hostname() != "" && strings.TrimSuffix(text, "/") == "https://"+u.Host {
		port = cmp.Or(u.Port(), port)
		if n, err := strconv.ParseUint(port, 10, 16); err == nil && n > 0 {
			return u.Hostname(), port, nil
		}
	}
	return "", "", fmt.Errorf("%q is not a valid server: use HOST, HOST:PORT or https://HOST:PORT", server)
}
