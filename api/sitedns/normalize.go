package sitedns

import (
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// The limits keep the settings small, because every node receives all of them at each change.
const (
	maxStubs      = 100
	maxHosts      = 1000
	maxValues     = 15
	maxNameLength = 253
)

const defaultPort = 53

var namePattern = regexp.MustCompile(`^[a-z0-9_][a-z0-9_/-]{0,62}(\.[a-z0-9_][a-z0-9_-]{0,62})*$`)

// Normalize validates s and returns a copy in canonical form: names in lower case without the final dot, servers
// without the default port, and no value twice.
func (s Settings) Normalize() (out Settings, err error) {
	if len(s.Stubs) > maxStubs || len(s.Hosts) > maxHosts {
		return out, fmt.Errorf("a cluster can have at most %d stub domains and %d host entries: put the others on a DNS server", maxStubs, maxHosts)
	}
	if out.Upstreams, err = normalizeValues(s.Upstreams, normalizeServer); err != nil {
		return out, err
	}
	if out.Stubs, err = normalizeEntries(s.Stubs, normalizeServer); err != nil {
		return out, err
	}
	out.Hosts, err = normalizeEntries(s.Hosts, normalizeAddress)
	return out, err
}

func normalizeEntries(entries map[string][]string, normalize func(string) (string, error)) (map[string][]string, error) {
	out := map[string][]string{}
	for _, typed := range slices.Sorted(maps.Keys(entries)) {
		name, err := normalizeName(typed)
		if err != nil {
			return nil, err
		}
		if len(entries[typed]) == 0 {
			return nil, fmt.Errorf("%s has no IP address: give at least one", name)
		}
		if out[name], err = normalizeValues(slices.Concat(out[name], entries[typed]), normalize); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return out, nil
}

func normalizeValues(values []string, normalize func(string) (string, error)) (out []string, _ error) {
	for _, typed := range values {
		value, err := normalize(typed)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(out, value) {
			out = append(out, value)
		}
		if len(out) > maxValues {
			return nil, fmt.Errorf("too many addresses: give at most %d", maxValues)
		}
	}
	return out, nil
}

func normalizeName(typed string) (string, error) {
	name := strings.ToLower(strings.TrimSuffix(typed, "."))
	beforeSlash, _, hasSlash := strings.Cut(name, "/")
	if _, err := netip.ParseAddr(beforeSlash); err == nil {
		return "", fmt.Errorf("%q is an address, not a DNS name: give the name first, and write a reverse zone as in 2.0.192.in-addr.arpa", typed)
	}
	switch {
	case typed == ".":
		return "", fmt.Errorf("%q is the root domain: set its servers with `controld dns upstream set`", typed)
	case strings.HasPrefix(name, "*"):
		return "", fmt.Errorf("%q is a wildcard: give a plain name; a stub domain includes all names below it", typed)
	// Only classless reverse zones have a slash (RFC 2317).
	case len(name) > maxNameLength || !namePattern.MatchString(name) || hasSlash && !strings.HasSuffix(name, ".in-addr.arpa"):
		return "", fmt.Errorf("%.300q is not a valid DNS name: use ASCII letters, digits and hyphens, as in corp.example.com", typed)
	}
	return name, nil
}

func normalizeAddress(typed string) (string, error) {
	address, err := netip.ParseAddr(typed)
	if err != nil || address.Zone() != "" {
		return "", fmt.Errorf("%q is not an IP address: write it as in 192.0.2.7 or 2001:db8::7", typed)
	}
	return address.Unmap().String(), nil
}

func normalizeServer(typed string) (string, error) {
	server := ServerAddress(typed)
	address := server.Addr()
	switch {
	case !server.IsValid() || server.Port() == 0 || address.Zone() != "":
		return "", fmt.Errorf("the server %q is not an IP address with an optional port: write it as in 192.0.2.53, 192.0.2.53:5353 or [2001:db8::53]:5353", typed)
	case !address.IsGlobalUnicast() && !address.IsLoopback() && (address.Is6() || !address.IsLinkLocalUnicast()):
		return "", fmt.Errorf("the nodes cannot send queries to %s: give a unicast address of the server", address)
	case server.Port() == defaultPort:
		return address.String(), nil
	}
	return server.String(), nil
}

// ServerAddress returns the address and port of a server, or the zero value if it is malformed.
func ServerAddress(server string) netip.AddrPort {
	if address, err := netip.ParseAddr(server); err == nil {
		return netip.AddrPortFrom(address.Unmap(), defaultPort)
	}
	withPort, _ := netip.ParseAddrPort(server)
	return netip.AddrPortFrom(withPort.Addr().Unmap(), withPort.Port())
}
