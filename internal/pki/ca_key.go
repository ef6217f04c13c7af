package pki

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
)

// NewCAKey returns a PEM private key of the default type for a cluster CA that a site CA is going to certify.
func NewCAKey() ([]byte, error) { return CAKeyForRequest("", nil, nil) }

// CAKeyForRequest returns the PEM private key for a cluster CA's CSR: the pending key if there is one, or else a new key.
// keyType is ecdsa-p256, ecdsa-p384, rsa-2048, rsa-3072 or rsa-4096. If it is empty, a new key has the type of the
// current key, or ecdsa-p256 without one.
func CAKeyForRequest(keyType string, pending, current []byte) ([]byte, error) {
	if len(pending) > 0 {
		if pendingType := keyTypeOf(pending); keyType != "" && keyType != pendingType {
			return nil, fmt.Errorf("the pending CSR has the key type %s: cancel it to use %s", pendingType, keyType)
		}
		return pending, nil
	}
	key, err := generateKey(cmp.Or(keyType, keyTypeOf(current), "ecdsa-p256"))
	if err != nil {
		return nil, fmt.Errorf("generate the key of the cluster CA: %w", err)
	}
	return EncodeKey(key)
}

func generateKey(keyType string) (crypto.Signer, error) {
	switch keyType {
	case "ecdsa-p256":
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case "ecdsa-p384":
		return ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case "rsa-2048":
		return rsa.GenerateKey(rand.Reader, 2048)
	case "rsa-3072":
		return rsa.GenerateKey(rand.Reader, 3072)
	case "rsa-4096":
		return rsa.GenerateKey(rand.Reader, 4096)
	}
	return nil, fmt.Errorf("the key type %q is not one of ecdsa-p256, ecdsa-p384, rsa-2048, rsa-3072, rsa-4096", keyType)
}

// keyTypeOf returns "" for anything but an ECDSA or RSA key.
func keyTypeOf(keyPEM []byte) string {
	key, _ := ParseKey(keyPEM)
	switch key := key.(type) {
	case *ecdsa.PrivateKey:
		return fmt.Sprintf("ecdsa-p%d", key.Params().BitSize)
	case *rsa.PrivateKey:
		return fmt.Sprintf("rsa-%d", key.N.BitLen())
	}
	return ""
}
