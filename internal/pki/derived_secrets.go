package pki

import (
	"crypto/hmac"
	"crypto/sha256"
)

// DeriveSecrets derives one secret from each CA generation for the given purpose, newest first. Every peer and every
// snapshot thus has these secrets, and they rotate with the CAs.
func (d Dir) DeriveSecrets(purpose string) ([][]byte, error) {
	all, err := d.Generations()
	if err != nil {
		return nil, err
	}
	var secrets [][]byte
	for _, g := range all {
		key, err := ParseKey(g.Bundle.CA.Key)
		if err != nil {
			return nil, err
		}
		plain, err := EncodeKey(key)
		if err != nil {
			return nil, err
		}
		mac := hmac.New(sha256.New, plain)
		mac.Write([]byte(purpose))
		secrets = append(secrets, mac.Sum(nil))
	}
	return secrets, nil
}
