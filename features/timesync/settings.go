package timesync

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/timeapi"
)

// NodeSettings returns the settings for all nodes, which contain no secret. secrets has one element for each CA
// generation of the cluster. Ed25519 signatures are deterministic, so all peers compute the same bytes.
func NodeSettings(peers []netip.Addr, secrets [][]byte) (*timeapi.Settings, error) {
	s := &timeapi.Settings{Peers: slices.Compact(slices.SortedFunc(slices.Values(peers), netip.Addr.Compare))}
	for _, secret := range secrets {
		ca, _, err := deriveCA(secret)
		if err != nil {
			return nil, err
		}
		s.CAs = append(s.CAs, ca.Raw)
	}
	if err := validateSettings(s); err != nil {
		return nil, err
	}
	return s, nil
}

// PeerSettings returns the settings for the peer at self. Its certificate comes from the last secret, which must be that
// of the oldest generation, because every host trusts it.
func PeerSettings(self netip.Addr, peers []netip.Addr, secrets [][]byte) (*timeapi.Settings, error) {
	s, err := NodeSettings(peers, secrets)
	if err != nil {
		return nil, err
	}
	s.Clients = siteNetworks(append([]netip.Addr{self}, peers...))
	s.Peers = slices.DeleteFunc(s.Peers, func(a netip.Addr) bool { return a == self })
	secret := secrets[len(secrets)-1]
	ca, caKey, err := deriveCA(secret)
	if err != nil {
		return nil, err
	}
	template, key := deriveTemplate(secret, "server "+self.String())
	template.KeyUsage, template.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	template.IPAddresses = []net.IP{self.AsSlice()}
	s.Server = &timeapi.ServerKeyPair{}
	if s.Server.Certificate, err = x509.CreateCertificate(rand.Reader, template, ca, key.Public(), caKey); err != nil {
		return nil, fmt.Errorf("sign the time server's certificate: %w", err)
	}
	s.Server.Key, err = x509.MarshalPKCS8PrivateKey(key)
	return s, err
}

// siteNetworks returns the /16 or /48 networks around the peers. The nodes' addresses are unknown without quorum.
func siteNetworks(peers []netip.Addr) (networks []netip.Prefix) {
	for _, peer := range slices.SortedFunc(slices.Values(peers), netip.Addr.Compare) {
		bits := 48
		if peer.Is4() {
			bits = 16
		}
		networks = append(networks, netip.PrefixFrom(peer, bits).Masked())
	}
	return slices.Compact(networks)
}

func deriveCA(secret []byte) (*x509.Certificate, ed25519.PrivateKey, error) {
	template, key := deriveTemplate(secret, "CA")
	template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, fmt.Errorf("sign the time CA: %w", err)
	}
	ca, err := x509.ParseCertificate(der)
	return ca, key, err
}

// deriveTemplate returns a key, and a certificate that is valid at any date, because its users do not know the date yet.
// The derivation must be the same in all releases.
func deriveTemplate(secret []byte, name string) (*x509.Certificate, ed25519.PrivateKey) {
	seed := sha256.Sum256(slices.Concat([]byte(name), []byte{0}, secret))
	key := ed25519.NewKeyFromSeed(seed[:])
	id := key.Public().(ed25519.PublicKey)[:8]
	return &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(id), SubjectKeyId: id, BasicConstraintsValid: true,
		Subject:   pkix.Name{CommonName: fmt.Sprintf("Tripod time %x", []byte(id))},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(2999, time.January, 1, 0, 0, 0, 0, time.UTC),
	}, key
}

// validateSettings keeps an unprivileged controld from writing arbitrary text into chrony's configuration. An IPv6 zone may
// contain any character.
func validateSettings(s *timeapi.Settings) error {
	if len(s.CAs) == 0 {
		return errors.New("the time settings have no CA")
	}
	for _, peer := range s.Peers {
		if !peer.IsValid() || peer.Zone() != "" {
			return fmt.Errorf("%q is not the address of a time server", peer)
		}
	}
	return nil
}

// ownerOf returns the daemon to which the settings belong.
func ownerOf(s *timeapi.Settings) string {
	if s.Server != nil {
		return "controld"
	}
	return "noded"
}

func encodePEM(kind string, blocks ...[]byte) (text string) {
	for _, der := range blocks {
		text += string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return text
}
