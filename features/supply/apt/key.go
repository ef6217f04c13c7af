package apt

import (
	"bytes"
	"crypto"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// Epoch is the fixed creation time of all keys and signatures. gpgv rejects those dated in the future, and host clocks
// may be wrong.
var Epoch = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// Key is an OpenPGP key for signing repositories. Its signatures are deterministic.
type Key struct{ entity *openpgp.Entity }

func pgpConfig() *packet.Config {
	return &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA, DefaultHash: crypto.SHA512, Time: func() time.Time { return Epoch },
		NonDeterministicSignaturesViaNotation: new(false)}
}

// seedReader returns the same bytes on every read, so that the derived key does not depend on how often the library
// reads.
type seedReader [sha256.Size]byte

func (s seedReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = s[i%len(s)]
	}
	return len(p), nil
}

// NewKey deterministically derives an Ed25519 key from a secret.
func NewKey(name string, secret []byte) (Key, error) {
	c := pgpConfig()
	c.Rand = seedReader(sha256.Sum256(append([]byte("tripod apt key\x00"), secret...)))
	e, err := openpgp.NewEntity(name, "", "", c)
	if err != nil {
		return Key{}, fmt.Errorf("generate the signing key: %w", err)
	}
	e.Subkeys = nil // no encryption subkey is needed
	return Key{e}, nil
}

// Public returns the public key in binary keyring format. Keys can be concatenated into one keyring.
func (k Key) Public() ([]byte, error) {
	var b bytes.Buffer
	err := k.entity.Serialize(&b)
	return b.Bytes(), err
}

// Fingerprint returns the key's fingerprint in upper-case hex, as gpg prints it.
func (k Key) Fingerprint() string { return fmt.Sprintf("%X", k.entity.PrimaryKey.Fingerprint) }

// Sign clearsigns a Release file and returns the InRelease file.
func (k Key) Sign(release []byte) ([]byte, error) {
	var b bytes.Buffer
	w, err := clearsign.Encode(&b, k.entity.PrivateKey, pgpConfig())
	if err != nil {
		return nil, fmt.Errorf("sign: %w", err)
	}
	_, err = w.Write(release)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, fmt.Errorf("sign: %w", err)
	}
	signed, err := withArmorChecksum(b.Bytes())
	if err != nil {
		return nil, fmt.Errorf("sign: %w", err)
	}
	return signed, nil
}

// withArmorChecksum armors the signature of a cleartext message again, with the CRC-24 line that the library omits. Without
// that line gpgv fails on a signature whose base64 has no padding (GnuPG T7071).
func withArmorChecksum(message []byte) ([]byte, error) {
	start := bytes.LastIndex(message, []byte("\n-----BEGIN "+openpgp.SignatureType)) + 1
	block, err := armor.Decode(bytes.NewReader(message[start:]))
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(bytes.Clone(message[:start]))
	w, err := armor.EncodeWithChecksumOption(out, block.Type, block.Header, true)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(w, block.Body)
	err = errors.Join(err, w.Close())
	return append(out.Bytes(), '\n'), err
}
