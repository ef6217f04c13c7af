package minorupgrade

import (
	"context"
	"fmt"
	"maps"
	"slices"

	migrationv1 "k8s.io/api/storagemigration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// storageVersions returns the storage version hash of each built-in RESOURCE.GROUP that this peer serves.
func (m *Manager) storageVersions(minor kubeversion.Minor) (map[string]string, error) {
	client, err := m.Client()
	if err != nil {
		return nil, err
	}
	hashes := map[string]string{}
	for apiVersion := range m.Support(minor).Served {
		list, err := client.Discovery().ServerResourcesForGroupVersion(apiVersion)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read the storage versions of %s: %w", apiVersion, err)
		}
		group := schema.FromAPIVersionAndKind(apiVersion, "").Group
		for _, r := range list.APIResources {
			if r.StorageVersionHash != "" {
				hashes[schema.GroupResource{Group: group, Resource: r.Name}.String()] = r.StorageVersionHash
			}
		}
	}
	return hashes, nil
}

// migrate rewrites the resources whose storage version has changed, once no peer writes the earlier version.
func (m *Manager) migrate(ctx context.Context) (done bool, err error) {
	r, version, err := clusterversion.Read(m.Records)
	if err != nil || !r.Finishing {
		return true, err
	}
	if pending, err := m.pendingPeers(r.Minor); err != nil || len(pending) > 0 || !m.Ready() {
		return false, err
	}
	hashes, err := m.storageVersions(r.Minor)
	if err != nil {
		return false, err
	}
	for _, resource := range slices.Sorted(maps.Keys(hashes)) {
		if earlier, found := r.StorageVersions[resource]; found && earlier != hashes[resource] {
			if done, err := m.migrateResource(ctx, resource, r.Minor); !done {
				return false, err
			}
		}
	}
	r.Finishing, r.StorageVersions = false, nil
	return true, m.write(ctx, map[string]any{clusterversion.Key: r}, version)
}

func (m *Manager) migrateResource(ctx context.Context, resource string, minor kubeversion.Minor) (done bool, err error) {
	client, err := m.Client()
	if err != nil {
		return false, err
	}
	migrations, name := client.StoragemigrationV1().StorageVersionMigrations(), fmt.Sprintf("kubernetes-%s-%s", minor, resource)
	migration, err := migrations.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		migration, err = migrations.Create(ctx, &migrationv1.StorageVersionMigration{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       migrationv1.StorageVersionMigrationSpec{Resource: metav1.GroupResource(schema.ParseGroupResource(resource))},
		}, metav1.CreateOptions{})
	}
	if err != nil {
		return false, fmt.Errorf("migrate %s: %w", resource, err)
	}
	if c := meta.FindStatusCondition(migration.Status.Conditions, string(migrationv1.MigrationFailed)); c != nil && c.Status == metav1.ConditionTrue {
		return false, fmt.Errorf("migrate %s: %s: fix the cause, and retry with `kubectl delete storageversionmigration %s`", resource, c.Message, name)
	}
	return meta.IsStatusConditionTrue(migration.Status.Conditions, string(migrationv1.MigrationSucceeded)), nil
}
