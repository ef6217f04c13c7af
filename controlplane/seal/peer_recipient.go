package seal

import (
	"filippo.io/age"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// PeerRecipient returns a recipient whose messages PeerIdentity decrypts.
func PeerRecipient(d pki.Dir) (age.Recipient, error) {
	generations, err := d.Generations()
	if err != nil {
		return nil, err
	}
	return clusterKeyOf(&generations[0].Bundle)
}
