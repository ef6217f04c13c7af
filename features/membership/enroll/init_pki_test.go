package enroll

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
)

func expectErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func writeFirstPeer(stateDir string, o InitOptions) error {
	o.Config.StateDir = stateDir
	_, err := o.found("a", netip.MustParseAddr(hostAddress), peer.DefaultCluster())
	return err
}

func TestInit_SiteCA(t *testing.T) {
	dir, root := t.TempDir(), testca.NewRoot(t)
	onlyRoot := InitOptions{PKI: PKIOptions{CACertFiles: []string{testca.File(t, root.Chain)}}}
	expectErrorText(t, writeFirstPeer(dir, onlyRoot), "--ca-csr")
	csr, err := CreateCARequest(dir, "")
	_, repeatErr := CreateCARequest(dir, "")
	must(t, err, repeatErr)
	expectErrorText(t, writeFirstPeer(dir, InitOptions{}), "is pending")
	expectErrorText(t, writeFirstPeer(dir, onlyRoot), "is for the key")

	o := PKIOptions{CACertFiles: []string{testca.File(t, root.Sign(csr, testca.Subordinate))}, APINames: []string{"API.example.com"}}
	must(t, writeFirstPeer(dir, InitOptions{PKI: o}), o.checkRepeat(dir))
	expectErrorText(t, PKIOptions{APINames: []string{"other.example.com"}}.checkRepeat(dir), "names add other.example.com")
	_, err = CreateCARequest(dir, "")
	expectErrorText(t, err, "controld certificates csr")
}

func TestInit_SecuritySettings(t *testing.T) {
	for o, want := range map[SecurityOptions]security.Settings{
		{PodEncryption: "none"}: {Profile: security.Standard},
		{Profile: "cis", TLSMinVersion: "1.3", PodEncryption: "wireguard"}: {Profile: security.CIS, TLSMinVersion: "1.3", PodEncryption: security.WireGuard},
	} {
		dir := t.TempDir()
		must(t, o.validate(), writeFirstPeer(dir, InitOptions{Security: o}), o.checkRepeat(dir), SecurityOptions{}.checkRepeat(dir))
		if got, err := security.Load(dir); err != nil || got != want {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
		expectErrorText(t, SecurityOptions{Profile: "cis", TLSMinVersion: "1.2"}.checkRepeat(dir), "controld harden")
		expectErrorText(t, PKIOptions{CACertFiles: []string{"ca.crt"}}.checkRepeat(dir), "self-signed")
	}
	for _, o := range []SecurityOptions{{Profile: "legacy"}, {TLSMinVersion: "1.1"}, {PodEncryption: "ipsec"}} {
		expectErrorText(t, o.validate(), "is not known")
	}
}

func TestInit_TokenAlgorithm(t *testing.T) {
	for _, c := range []struct{ requested, want, other string }{{"", "ES256", "RS256"}, {"RS256", "RS256", "ES256"}} {
		dir := t.TempDir()
		expectErrorText(t, writeFirstPeer(dir, InitOptions{PKI: PKIOptions{TokenAlgorithm: "none"}}), "use ES256 or RS256")
		must(t, writeFirstPeer(dir, InitOptions{PKI: PKIOptions{TokenAlgorithm: c.requested}}), PKIOptions{TokenAlgorithm: c.want}.checkRepeat(dir))
		expectErrorText(t, PKIOptions{TokenAlgorithm: c.other}.checkRepeat(dir), "tokens use "+c.want)
	}
}
