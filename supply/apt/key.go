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

// Epoch is when every key here was made, by its own word: to gpgv a key or signature of the future is none, and the clocks
// of hosts may be wrong.
var Epoch = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// Key signs repositories. The same text gets the same signature.
type Key struct{ entity *openpgp.Entity }

func settings() *packet.Config {
	return &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA, DefaultHash: crypto.SHA512, Time: func() time.Time { return Epoch },
		NonDeterministicSignaturesViaNotation: new(false)}
}

// stream gives the same bytes at each read, so that a key does not depend on how the library asks for them.
type stream [sha256.Size]byte

func (s stream) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = s[i%len(s)]
	}
	return len(p), nil
}

// NewKey is the Ed25519 key that belongs to a secret.
func NewKey(name string, secret []byte) (Key, error) {
	c := settings()
	c.Rand = stream(sha256.Sum256(append([]byte("tripod apt key\x00"), secret...)))
	e, err := openpgp.NewEntity(name, "", "", c)
	if err != nil {
		return Key{}, fmt.Errorf("make a key: %w", err)
	}
	e.Subkeys = nil // nothing is encrypted
	return Key{e}, nil
}

// Public is the key for a keyring. A keyring of several is one after the other.
func (k Key) Public() ([]byte, error) {
	var b bytes.Buffer
	err := k.entity.Serialize(&b)
	return b.Bytes(), err
}

// Fingerprint is as gpg shows it.
func (k Key) Fingerprint() string { return fmt.Sprintf("%X", k.entity.PrimaryKey.Fingerprint) }

// Sign makes InRelease of Release.
func (k Key) Sign(release []byte) ([]byte, error) {
	var b bytes.Buffer
	w, err := clearsign.Encode(&b, k.entity.PrivateKey, settings())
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
