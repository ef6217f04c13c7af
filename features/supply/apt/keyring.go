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

// Keyring is a set of trusted OpenPGP public keys.
type Keyring struct{ keys openpgp.EntityList }

// Add adds the keys of a binary or ASCII-armored key file.
func (k *Keyring) Add(file []byte) error {
	keys, err := openpgp.ReadKeyRing(unarmored(file))
	if err != nil {
		return fmt.Errorf("no OpenPGP public key found: %w", err)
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

var acceptedHashes = []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512}

// ErrUnknownKey means that the signing key is not in the keyring.
var ErrUnknownKey = errors.New("not signed by a trusted key")

// Open verifies an InRelease file and returns its text and signer.
func (k *Keyring) Open(inRelease []byte) (text Paragraph, signer string, err error) {
	block, _ := clearsign.Decode(inRelease)
	if block == nil {
		return "", "", errors.New("not an OpenPGP clearsigned message")
	}
	signer, err = k.verifySignature(block.Bytes, block.ArmoredSignature.Body)
	return Paragraph(block.Plaintext), signer, err
}

// Check verifies a Release file against its detached signature (Release.gpg) and returns the signer.
func (k *Keyring) Check(release, signature []byte) (signer string, err error) {
	return k.verifySignature(release, unarmored(signature))
}

func (k *Keyring) verifySignature(text []byte, signature io.Reader) (string, error) {
	signatures, err := io.ReadAll(signature)
	if err != nil {
		return "", fmt.Errorf("malformed signature: %w", err)
	}
	now := time.Now()
	for packets := packet.NewReader(bytes.NewReader(signatures)); ; { // accept signatures dated in the future, because this host's clock may be behind
		p, err := packets.Next()
		if err != nil {
			break
		}
		if s, ok := p.(*packet.Signature); ok && s.CreationTime.After(now) {
			now = s.CreationTime
		}
	}
	e, err := openpgp.CheckDetachedSignatureAndHash(k.keys, bytes.NewReader(text), bytes.NewReader(signatures), acceptedHashes, &packet.Config{Time: func() time.Time { return now }})
	switch {
	case errors.Is(err, pgperrors.ErrUnknownIssuer):
		return "", ErrUnknownKey
	case err != nil:
		return "", fmt.Errorf("signature verification failed: %w", err)
	}
	return fmt.Sprintf("%s (%X)", e.PrimaryIdentity().Name, e.PrimaryKey.Fingerprint), nil
}
