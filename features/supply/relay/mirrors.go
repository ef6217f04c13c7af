package relay

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// MirrorsFile is containerd's default hosts.toml. containerd reads it on every pull from a registry that has no
// hosts.toml of its own.
const MirrorsFile = "/etc/containerd/certs.d/_default/hosts.toml"

const managedMarker = "# Written by noded."

// Mirrors configures the peers as containerd's mirrors for all registries.
type Mirrors struct {
	File string
	// CA is the path of the CA certificate, and Client the path of the node's client certificate and key.
	CA, Client string
	// Runtime is the container runtime version in the format of the Node status, such as containerd://1.7.2.
	Runtime string
}

// Nearest sorts peers by proximity: the peer on this host, then peers on its subnets, then the rest. Ties are broken
// differently on each node to spread the load.
func Nearest(peers []string, localNetworks []netip.Prefix, node string) []string {
	distance := func(peer string) int {
		addr, _ := netip.ParseAddrPort(peer)
		switch {
		case slices.ContainsFunc(localNetworks, func(p netip.Prefix) bool { return p.Addr() == addr.Addr() }):
			return 0
		case slices.ContainsFunc(localNetworks, func(p netip.Prefix) bool { return p.Contains(addr.Addr()) }):
			return 1
		}
		return 2
	}
	return slices.SortedFunc(slices.Values(peers), func(a, b string) int {
		x, y := sha256.Sum256([]byte(node+a)), sha256.Sum256([]byte(node+b))
		return cmp.Or(cmp.Compare(distance(a), distance(b)), bytes.Compare(x[:], y[:]))
	})
}

// Set writes the mirror configuration, or removes it if there are no peers. It never modifies a file that noded did not
// write.
func (m Mirrors) Set(peers []string) error {
	old, err := os.ReadFile(m.File)
	switch absent := errors.Is(err, fs.ErrNotExist); {
	case len(peers) == 0 && bytes.HasPrefix(old, []byte(managedMarker)):
		return os.Remove(m.File)
	case len(peers) == 0:
		return nil
	case err != nil && !absent:
		return err
	case !absent && !bytes.HasPrefix(old, []byte(managedMarker)):
		return fmt.Errorf("containerd does not pull from the supply, because %s was not written by noded: move its mirrors into per-registry directories and remove the file", m.File)
	}
	text, format := []byte(managedMarker+" To keep a file of your own, remove this line.\n"), "[host.%q]\ncapabilities = %s\nca = %q\nclient = %q\n"
	// containerd 1 rejects the brackets of an IPv6 address in a TOML table header, and containerd 2 accepts only table
	// headers.
	if strings.HasPrefix(peers[0], "[") && (strings.Contains(m.Runtime, "//1.") || strings.Contains(m.Runtime, "//v1.")) {
		text, format = append(text, "[host]\n"...), "%q = {capabilities = %s, ca = %q, client = %q}\n"
	}
	// List the first peer again under an equivalent URL. If a relay fails, containerd retries there, and the peer then
	// serves the blob directly.
	for _, p := range append(slices.Clone(peers), peers[0]+"/v2") {
		text = fmt.Appendf(text, format, "https://"+p, `["pull", "resolve"]`, m.CA, m.Client)
	}
	if bytes.Equal(old, text) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(m.File), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(m.File, bytes.NewReader(text), 0o644)
}
