package poweroff

import (
	"bytes"
	"encoding/json"
	"errors"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// sealTargets encrypts BMC logins with the key that also protects the cluster's encryption keys. It returns nil for
// no targets.
func sealTargets(dir pki.Dir, targets []power.Target) ([]byte, error) {
	if len(targets) == 0 {
		return nil, nil
	}
	recipient, err := seal.PeerRecipient(dir)
	if err != nil {
		return nil, err
	}
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, recipient)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(json.NewEncoder(w).Encode(targets), w.Close()); err != nil {
		return nil, err
	}
	return sealed.Bytes(), nil
}

func openTargets(dir pki.Dir, sealed []byte) (targets []power.Target, err error) {
	if len(sealed) == 0 {
		return nil, nil
	}
	identity, err := seal.PeerIdentity(dir)
	if err != nil {
		return nil, err
	}
	r, err := age.Decrypt(bytes.NewReader(sealed), identity)
	if err != nil {
		return nil, err
	}
	if json.NewDecoder(r).Decode(&targets) != nil { // The JSON error could quote a password.
		return nil, errors.New("the saved BMC logins are damaged")
	}
	return targets, nil
}
