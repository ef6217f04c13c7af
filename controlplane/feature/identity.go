package feature

import (
	"sync"

	"github.com/tripod-cluster/tripod/api/peer"
)

// identityMu is needed because an address change takes no disruption lock, and can coincide with a network change.
var identityMu sync.Mutex

// UpdateIdentity changes the identity that the next start uses, which may already differ from that of this process. It
// stores nothing if change fails.
func UpdateIdentity(stateDir string, change func(*peer.Identity) error) error {
	identityMu.Lock()
	defer identityMu.Unlock()
	id, err := peer.ReadIdentity(stateDir)
	if err != nil {
		return err
	}
	if err := change(&id); err != nil {
		return err
	}
	return peer.WriteIdentity(stateDir, id)
}
