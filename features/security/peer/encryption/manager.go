package encryption

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// syncInterval is the time between checks of the sealed document.
	syncInterval = time.Second
	// idleScanInterval is the time between scans of all values while nothing changes. Only an etcd client can add an
	// unencrypted value then.
	idleScanInterval = time.Minute
	// writeTimeout limits one write to the store.
	writeTimeout = 15 * time.Second
)

// Manager creates and rotates the cluster's keys. All fields are required.
type Manager struct {
	Keyring *Keyring
	// ChangeDocument updates the sealed document, as authorities.CARotator.Change does.
	ChangeDocument func(context.Context, func(authorities.Observation) (*seal.Contents, error)) error
	Leading        func() bool
	Operations     *operations.Registry
	// OperatorConfig is the path of the operator's EncryptionConfiguration, or empty.
	OperatorConfig string
	// Quota is the store's size limit in bytes.
	Quota int64
	Log   *slog.Logger
}

// Start creates the first key of a hardened cluster, so that the API server can store Secrets from its first request.
// It then maintains the keys in the background until stop is called. A failure is retried there and does not keep the
// API server from starting, because the operator may need the API to make room in the store.
func (m *Manager) Start(ctx context.Context) (stop func()) {
	if err := m.ensureKey(ctx); err != nil {
		m.Log.Warn("cannot create the encryption key; Secrets cannot be written until a retry succeeds", "error", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.run(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

// syncState lets sync skip work that it has done. Losing it is harmless.
type syncState struct {
	savedRevision int64 // of the document in the local copy
	// The last complete scan saw these revisions of the document and of the compaction.
	scannedRevision, scannedCompaction int64
	scannedAt                          time.Time
}

func (m *Manager) run(ctx context.Context) {
	ticker := time.NewTicker(syncInterval)
	defer ticker.Stop()
	var state syncState
	lastError := ""
	for {
		switch err := m.sync(ctx, &state); {
		case err == nil:
			lastError = ""
		case ctx.Err() == nil && err.Error() != lastError:
			lastError = err.Error()
			m.Log.Warn("cannot update the encryption of Secrets; retrying", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

func (m *Manager) sync(ctx context.Context, state *syncState) error {
	if err := m.ensureKey(ctx); err != nil {
		return err
	}
	set, err := m.Keyring.loadForWrite()
	if err != nil || len(set.keys) == 0 {
		return err
	}
	if state.savedRevision != set.revision {
		if err := seal.SaveLocalCopy(m.Keyring.PKI, set.sealed); err != nil {
			return err
		}
		state.savedRevision = set.revision
	}
	compacted := m.Keyring.Store.CompactRevision()
	idle := state.scannedRevision == set.revision && state.scannedCompaction == compacted && time.Since(state.scannedAt) < idleScanInterval
	if idle || !m.Leading() {
		return nil
	}
	if err := m.rewriteValues(ctx, set.keys); err != nil {
		return err
	}
	if err := m.removeOldKeys(ctx, set, compacted); err != nil {
		return err
	}
	state.scannedRevision, state.scannedCompaction, state.scannedAt = set.revision, compacted, time.Now()
	return nil
}

// errUnchanged makes changeKeys leave the sealed document as it is.
var errUnchanged = errors.New("the encryption keys need no change")

// changeKeys replaces the keys in the sealed document with the result of edit, and then logs message.
func (m *Manager) changeKeys(ctx context.Context, message string, edit func(seal.SecretKeys) (seal.SecretKeys, error)) (changed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	var document seal.Contents
	err = m.ChangeDocument(ctx, func(observed authorities.Observation) (_ *seal.Contents, err error) {
		document = *observed.Document
		document.SecretKeys, err = edit(document.SecretKeys)
		return &document, err
	})
	if errors.Is(err, errUnchanged) {
		return false, nil
	}
	if err != nil || hostapi.IsDryRun(ctx) {
		return false, err
	}
	m.Log.Info(message, "currentKey", document.SecretKeys[0].Name)
	return true, nil
}

// ensureKey creates a key if the cluster needs one and has none.
func (m *Manager) ensureKey(ctx context.Context) error {
	if _, err := m.Keyring.loadForWrite(); err == nil {
		return nil
	}
	_, err := m.changeKeys(ctx, "created the encryption key for Secrets", func(keys seal.SecretKeys) (seal.SecretKeys, error) {
		if len(keys) > 0 {
			return nil, errUnchanged
		}
		// The leader recreates a deleted or damaged document without keys. Put back those that values still need.
		local, _ := seal.OpenLocalCopy(m.Keyring.PKI) // a cluster that never had a key has no copy
		known := local.SecretKeys
		for _, key := range m.Keyring.seenKeys() {
			if !known.Has(key.Name) {
				known = append(known, key)
			}
		}
		needed, err := keysInUse(m.Keyring.Store, 0, known)
		return append(seal.SecretKeys{seal.NewSecretKey(time.Now())}, needed...), err
	})
	return err
}

// Rotate makes a new key the current one. It returns false, and does nothing, while the values of an earlier rotation
// are being rewritten, so that an interrupted command can be repeated.
func (m *Manager) Rotate(ctx context.Context) (started bool, err error) {
	err = m.Operations.Admit(ctx, operation.KeyRotation, func(ctx context.Context) error {
		started, err = m.addKey(ctx)
		return err
	})
	return started, err
}

func (m *Manager) addKey(ctx context.Context) (added bool, err error) {
	return m.changeKeys(ctx, "rotated the encryption key for Secrets", func(keys seal.SecretKeys) (seal.SecretKeys, error) {
		if len(keys) == 0 {
			return nil, errors.New("the cluster has no encryption key of its own: `controld harden` creates one; to rotate a key in encryptionConfig, edit that file")
		}
		values, err := ProtectedValues(m.Keyring.Store, 0)
		for _, kv := range values {
			// A damaged value is never rewritten, so it does not count.
			if _, err := keys[1:].Decrypt(string(kv.Key), kv.Value); err == nil {
				return nil, errUnchanged
			}
		}
		return append(seal.SecretKeys{seal.NewSecretKey(time.Now())}, keys...), err
	})
}

// removeOldKeys removes all keys but the current one once the history no longer needs them. It waits for the regular
// compaction, because an early one would fail the clients' paginated lists and resumed watches.
func (m *Manager) removeOldKeys(ctx context.Context, set keySet, compacted int64) error {
	if len(set.keys) == 1 || compacted < set.revision {
		return nil
	}
	// Every write since set.revision used the current key, so the oldest readable revision stands for all later ones.
	old, err := keysInUse(m.Keyring.Store, compacted, set.keys[1:])
	if err != nil {
		return fmt.Errorf("check whether the store's history needs the old keys: %w", err)
	}
	if len(old) > 0 {
		return nil
	}
	_, err = m.changeKeys(ctx, "removed the old encryption keys", func(keys seal.SecretKeys) (seal.SecretKeys, error) {
		if len(keys) < 2 || keys[0].Name != set.keys[0].Name {
			return nil, errUnchanged
		}
		return keys[:1], nil
	})
	return err
}
