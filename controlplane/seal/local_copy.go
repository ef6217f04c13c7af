package seal

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/internal/pki"
)

func localCopyPath(d pki.Dir) string { return filepath.Join(string(d), "cluster.age") }

// SaveLocalCopy writes a sealed document to a peer's PKI directory. The copy provides the SecretKeys when the document
// in the store or in a snapshot cannot: it was deleted, or it is sealed for CAs that have been retired since.
func SaveLocalCopy(d pki.Dir, sealed []byte) error {
	return pki.WriteFile(localCopyPath(d), sealed, 0o600)
}

// OpenLocalCopy decrypts the document that SaveLocalCopy wrote.
func OpenLocalCopy(d pki.Dir) (Contents, error) {
	sealed, err := os.ReadFile(localCopyPath(d))
	if err != nil {
		return Contents{}, fmt.Errorf("read this peer's copy of the sealed document: %w", err)
	}
	return OpenAsPeer(d, sealed)
}

// OpenAsPeer decrypts a document with the CAs in a peer's PKI directory.
func OpenAsPeer(d pki.Dir, sealed []byte) (Contents, error) {
	id, err := PeerIdentity(d)
	if err != nil {
		return Contents{}, err
	}
	return Open(sealed, id)
}
