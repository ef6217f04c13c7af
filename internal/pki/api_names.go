package pki

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// maxAPINames keeps the API certificate well below the size that TLS clients accept.
const maxAPINames = 100

// serviceNames are the DNS names of the API inside the cluster.
var serviceNames = []string{ServerName, "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"}

var (
	dnsName          = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	numericLastLabel = regexp.MustCompile(`(^|\.)[0-9]+$`)
)

// NormalizeAPINames validates extra DNS names and IP addresses for the API certificate. It returns them sorted and in
// canonical form, without duplicates and without the names that every API certificate has.
func NormalizeAPINames(given []string) ([]string, error) {
	var names []string
	for _, text := range given {
		name, err := normalizeAPIName(text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(serviceNames, name) && name != "localhost" && name != "127.0.0.1" && name != "::1" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > maxAPINames {
		return nil, fmt.Errorf("the API certificate can have at most %d extra names, not %d", maxAPINames, len(names))
	}
	return names, nil
}

func normalizeAPIName(text string) (string, error) {
	name := strings.ToLower(strings.TrimSpace(text))
	if addr, err := netip.ParseAddr(strings.Trim(name, "[]")); err == nil {
		if addr.Zone() != "" || addr.Unmap().IsUnspecified() || addr.IsMulticast() {
			return "", fmt.Errorf("%q cannot be an address of the API: give a unicast address without a zone", text)
		}
		return addr.Unmap().String(), nil
	}
	name = strings.TrimSuffix(name, ".")
	if len(name) > 253 || !dnsName.MatchString(name) || numericLastLabel.MatchString(name) {
		return "", fmt.Errorf("%q is not a DNS name or an IP address: give a name such as api.example.com, without a scheme, port or wildcard", text)
	}
	return name, nil
}

func splitAPINames(names []string) (dns []string, ips []net.IP) {
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			ips = append(ips, ip)
		} else {
			dns = append(dns, name)
		}
	}
	return dns, ips
}

func (d Dir) apiNamesPath() string { return d.file("api-names") }

// managesAPINames reports whether this peer has ever had extra names; their file stays, empty, after the last one is
// removed. Otherwise, an unknown name in the API certificate means that the operator issued it, and clients depend on it.
func (d Dir) managesAPINames() bool {
	found, err := exists(d.apiNamesPath())
	return found || err != nil // Reading or writing the file reports the error.
}

// APINames returns the extra DNS names and IP addresses of the API certificate.
func (d Dir) APINames() ([]string, error) {
	b, err := readOptionalFile(d.apiNamesPath())
	if len(b) == 0 {
		return nil, err
	}
	return strings.Fields(string(b)), err
}

// hasOtherNames reports whether c has a DNS name or an IP address that l lacks.
func hasOtherNames(c *x509.Certificate, l Leaf) bool {
	return slices.ContainsFunc(c.DNSNames, func(name string) bool { return !slices.Contains(l.DNSNames, name) }) ||
		slices.ContainsFunc(c.IPAddresses, func(ip net.IP) bool { return !slices.ContainsFunc(l.IPs, ip.Equal) })
}
