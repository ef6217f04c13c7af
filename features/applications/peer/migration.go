package peer

import (
	"context"
	"errors"
	"fmt"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// secretsPrefix is where the API server stores the Secrets of kube-system.
	secretsPrefix = "/registry/secrets/kube-system/"
	// storageFormatKey holds storageFormat once all records are under recordsPrefix. From then on no Secret is read as a
	// record, because users of the Kubernetes API can create Secrets.
	storageFormatKey = "/tripod/application-storage"
	storageFormat    = 1
)

// migratingRecords is an applications.RecordStore that uses Secrets until the cluster is hardened. The first call after
// that, on any peer, moves the records to encryptedRecords.
type migratingRecords struct {
	secrets applications.RecordStore
	store   *secretstore.Store
}

func (m migratingRecords) List(ctx context.Context) (all []v1.Secret, err error) {
	err = m.withCurrentStore(ctx, func(s applications.RecordStore) error { all, err = s.List(ctx); return err })
	return all, err
}

func (m migratingRecords) Create(ctx context.Context, record *v1.Secret) (created *v1.Secret, err error) {
	err = m.withCurrentStore(ctx, func(s applications.RecordStore) error { created, err = s.Create(ctx, record); return err })
	return created, err
}

func (m migratingRecords) Update(ctx context.Context, record *v1.Secret) (updated *v1.Secret, err error) {
	err = m.withCurrentStore(ctx, func(s applications.RecordStore) error { updated, err = s.Update(ctx, record); return err })
	return updated, err
}

func (m migratingRecords) Delete(ctx context.Context, record *v1.Secret) error {
	return m.withCurrentStore(ctx, func(s applications.RecordStore) error { return s.Delete(ctx, record) })
}

// withCurrentStore runs an operation on the store that has the records. If the cluster is hardened during an operation on
// Secrets, a list may be incomplete and a write may come too late for the migration, so the operation is repeated. A
// write that was migrated after all then fails with a conflict, and its caller reads the record again.
func (m migratingRecords) withCurrentStore(ctx context.Context, operation func(applications.RecordStore) error) error {
	migrated, err := m.migrateIfHardened(ctx)
	if err == nil && !migrated {
		result := operation(m.secrets)
		if migrated, err = m.migrateIfHardened(ctx); err == nil && !migrated {
			return result
		}
	}
	if err != nil {
		return err
	}
	return operation(encryptedRecords{m.store})
}

// migrateIfHardened brings the local store up to date, and reports whether the records are under recordsPrefix.
func (m migratingRecords) migrateIfHardened(ctx context.Context) (bool, error) {
	for ctx.Err() == nil {
		if err := m.store.Records.ReadIndex(ctx); err != nil {
			return false, err
		}
		var format int
		if _, err := m.store.Records.Get(storageFormatKey, &format); err != nil {
			return false, err
		}
		if format > storageFormat {
			return false, fmt.Errorf("the application records are stored in format %d, and this controld knows formats up to %d: upgrade this peer", format, storageFormat)
		}
		if format == storageFormat {
			return true, nil
		}
		if settings, err := m.store.Settings(); err != nil || !settings.Hardened() {
			return false, err
		}
		if err := m.migrate(ctx); err != nil && !errors.Is(err, records.ErrChanged) {
			return false, fmt.Errorf("move the application records out of kube-system: %w", err)
		}
	}
	return false, ctx.Err()
}

// migrate moves each record in one transaction, so that it is always in exactly one place, and then writes
// storageFormatKey. Several peers may run it at once.
func (m migratingRecords) migrate(ctx context.Context) error {
	secrets, err := m.secrets.List(ctx)
	if err != nil {
		return err
	}
	unfinished := records.Version{Key: storageFormatKey}
	for _, secret := range secrets {
		source, err := versionOf(secretsPrefix, &secret)
		if err != nil {
			return err
		}
		move := map[string]any{source.Key: nil, recordsPrefix + secret.Name: storedRecord{secret.Annotations, secret.Data}}
		if _, err := m.store.Write(ctx, move, source, unfinished); err != nil {
			return err
		}
	}
	return m.store.Records.Write(ctx, map[string]any{storageFormatKey: storageFormat}, unfinished)
}

// recordChanges signals whenever a record may have changed in either place, until ctx ends.
func recordChanges(ctx context.Context, store records.Store) <-chan struct{} {
	secrets, encrypted := store.Changes(ctx, secretsPrefix), store.Changes(ctx, recordsPrefix)
	merged := make(chan struct{}, 1)
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-secrets:
			case <-encrypted:
			}
			select {
			case merged <- struct{}{}:
			default:
			}
		}
	}()
	return merged
}
