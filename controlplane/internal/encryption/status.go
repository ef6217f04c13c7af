package encryption

import (
	"fmt"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// Status reports the keys and the stored values in this peer's replica of the store.
func (m *Manager) Status() peer.SecretEncryption {
	status := peer.SecretEncryption{Keys: []peer.EncryptionKey{}}
	values, err := ProtectedValues(m.Keyring.Store, 0)
	status.Counts = countValues(values)
	var set keySet
	if err == nil {
		set, err = m.Keyring.loadForWrite()
	}
	if err != nil {
		status.Problem = err.Error()
		return status
	}
	for _, key := range set.keys {
		status.Keys = append(status.Keys, peer.EncryptionKey{Name: key.Name, Created: key.Created})
	}
	for _, kv := range values {
		if !needsRewrite(kv.Value, set.keys) {
			continue
		}
		if _, err := m.Keyring.Decrypt(string(kv.Key), kv.Value); err != nil {
			status.Problem = fmt.Sprintf("%s is unreadable (%v): restore a snapshot, or delete it as the manual's page on encryption at rest describes", kv.Key, err)
		} else {
			status.Pending++
		}
	}
	if status.Pending > 0 && m.nearlyFull() {
		status.Problem = errStoreNearlyFull.Error()
	}
	return status
}
