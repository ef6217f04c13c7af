package encryption

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Status reports the keys and the stored values in this peer's replica of the store.
func (m *Manager) Status() securityapi.SecretEncryption {
	status := securityapi.SecretEncryption{Keys: []securityapi.EncryptionKey{}}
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
		status.Keys = append(status.Keys, securityapi.EncryptionKey{Name: key.Name, Created: key.Created})
	}
	status.Problem = m.missingOperatorKey(status.Counts.ByProviderKey)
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

// missingOperatorKey describes the first key that values use and the operator's configuration lacks, or returns "".
func (m *Manager) missingOperatorKey(valuesByKey map[string]int) string {
	// If the file is unreadable or invalid, the API server keeps the previous configuration, and reports the file.
	file, err := inputlimit.File.ReadFile(m.OperatorConfig)
	if err != nil && m.OperatorConfig != "" {
		return ""
	}
	config, err := parseOperatorConfig(file)
	if err != nil {
		return ""
	}
	keys := keysOfRules(config.Resources...)
	for _, name := range slices.Sorted(maps.Keys(valuesByKey)) {
		if !slices.ContainsFunc(keys, func(k operatorKey) bool { return k.name() == name }) {
			return fmt.Sprintf("encryptionConfig lacks the key %q, which %d of the Secrets need: put it back on every peer, or save a snapshot and restore it", name, valuesByKey[name])
		}
	}
	return ""
}
