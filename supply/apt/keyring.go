package apt

import (
	"bytes"
	"crypto"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
	pgperrors "github.com/ProtonMail/go-crypto/openpgp/errors"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// Keyring has the keys that are trusted.
type Keyring struct{ keys openpgp.EntityList }

// Add takes the keys of a file, binary or in ASCII.
func (k *Keyring) Add(file []byte) error {
	keys, err := openpgp.ReadKeyRing(unarmored(file))
	if err != nil {
		return fmt.Errorf("it has no public key of OpenPGP: %w", err)
	}
	k.keys = append(k.keys, keys...)
	return nil
}

func unarmored(b []byte) io.Reader {
	if block, err := armor.Decode(bytes.NewReader(b)); err == nil {
		return block.Body
	}
	return bytes.NewReader(b)
}

var strong = []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512}

// ErrUnknownKey says that a signature is of nobody in the keyring.
var ErrUnknownKey = errors.New("it is signed by no key that is trusted here")

// Open returns the text of InRelease, and who signed it.
func (k *Keyring) Open(inRelease []byte) (text Paragraph, signer string, err error) {
	block, _ := clearsign.Decode(inRelease)
	if block == nil {
		return "", "", errors.New("it is no signed text")
	}
	signer, err = k.check(block.Bytes, block.ArmoredSignature.Body)
	return Paragraph(block.Plaintext), signer, err
}

// Check returns who signed Release, by Release.gpg.
func (k *Keyring) Check(release, signature []byte) (signer string, err error) {
	return k.check(release, unarmored(signature))
}

func (k *Keyring) check(text []byte, signature io.Reader) (string, error) {
	signatures, err := io.ReadAll(signature)
	if err != nil {
		return "", fmt.Errorf("its signature is damaged: %w", err)
	}
	now := time.Now()
	for packets := packet.NewReader(bytes.NewReader(signatures)); ; { // this host's clock may be behind
		p, err := packets.Next()
		if err != nil {
			break
		}
		if s, ok := p.(*packet.Signature); ok && s.CreationTime.After(now) {
			now = s.CreationTime
		}
	}
	e, err := openpgp.CheckDetachedSignatureAndHash(k.keys, bytes.NewReader(text), bytes.NewReader(signatures), strong, &packet.Config{Time: func() time.Time { return now }})
	switch {
	case errors.Is(err, pgperrors.ErrUnknownIssuer):
		return "", ErrUnknownKey
	case err != nil:
		return "", fmt.Errorf("its signature does not hold: %w", err)
	}
	return fmt.Sprintf("%s (%X)", e.PrimaryIdentity().Name, e.PrimaryKey.Fingerprint), nil
}
