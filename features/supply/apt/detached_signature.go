package apt

import (
	"bytes"
	"fmt"

	"github.com/ProtonMail/go-crypto/openpgp"
)

// SignDetached returns a binary OpenPGP signature of the exact bytes of content.
func (k Key) SignDetached(content []byte) ([]byte, error) {
	var signature bytes.Buffer
	if err := openpgp.DetachSign(&signature, k.entity, bytes.NewReader(content), pgpConfig()); err != nil {
		return nil, fmt.Errorf("sign: %w", err)
	}
	return signature.Bytes(), nil
}
