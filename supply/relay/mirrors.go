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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// MirrorsFile is read by containerd at each pull from a registry that has no such file of its own.
const MirrorsFile = "/etc/containerd/certs.d/_default/hosts.toml"

const mark = "# Written by noded."

// Mirrors has containerd ask the peers before any registry.
type Mirrors struct {
	File string
	// CA and Client are the node's files; the latter has certificate and key.
	CA, Client string
	// Runtime is containerd's version, as a Node has it.
	Runtime string
}

// Nearest orders peers: that of this host, those of its networks, the others. Among equals each node has its own order.
func Nearest(peers []string, own []netip.Prefix, node string) []string {
	distance := func(peer string) int {
		at, _ := netip.ParseAddrPort(peer)
		switch {
		case slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Addr() == at.Addr() }):
			return 0
		case slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Contains(at.Addr()) }):
			return 1
		}
		return 2
	}
	return slices.SortedFunc(slices.Values(peers), func(a, b string) int {
		x, y := sha256.Sum256([]byte(node+a)), sha256.Sum256([]byte(node+b))
		return cmp.Or(cmp.Compare(distance(a), distance(b)), bytes.Compare(x[:], y[:]))
	})
}

// Set writes the file, and without peers removes it. One that somebody else wrote stays.
func (m Mirrors) Set(peers []string) error {
	old, err := os.ReadFile(m.File)
	switch absent := errors.Is(err, fs.ErrNotExist); {
	case len(peers) == 0 && bytes.HasPrefix(old, []byte(mark)):
		return os.Remove(m.File)
	case len(peers) == 0:
		return nil
	case err != nil && !absent:
		return err
	case !absent && !bytes.HasPrefix(old, []byte(mark)):
		return fmt.Errorf("containerd does not ask the supply for images, since %s is not noded's: give its mirrors directories by their registries' names, and remove it", m.File)
	}
	text, form := []byte(mark+" To keep a file of your own, remove this line.\n"), "[host.%q]\ncapabilities = %s\nca = %q\nclient = %q\n"
	// containerd 1 takes no brackets in the head of a table, and containerd 2 takes nothing but heads.
	if strings.HasPrefix(peers[0], "[") && (strings.Contains(m.Runtime, "//1.") || strings.Contains(m.Runtime, "//v1.")) {
		text, form = append(text, "[host]\n"...), "%q = {capabilities = %s, ca = %q, client = %q}\n"
	}
	// The first once more, spelt otherwise: asked again, a peer gives a blob itself that a relay has failed to.
	for _, p := range append(slices.Clone(peers), peers[0]+"/v2") {
		text = fmt.Appendf(text, form, "https://"+p, `["pull", "resolve"]`, m.CA, m.Client)
	}
	if bytes.Equal(old, text) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(m.File), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(m.File, bytes.NewReader(text), 0o644)
}
