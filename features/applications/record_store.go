package applications

import (
	"context"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

// RecordStore keeps the records, each encoded as a Secret. It reports conflicts with the errors of the Kubernetes API.
type RecordStore interface {
	// List returns all records, including every write that has completed.
	List(ctx context.Context) ([]v1.Secret, error)
	// Create stores a record unless one has its name.
	Create(ctx context.Context, record *v1.Secret) (*v1.Secret, error)
	// Update replaces a record if it still has the same resource version.
	Update(ctx context.Context, record *v1.Secret) (*v1.Secret, error)
	// Delete deletes a record if it still has the same resource version.
	Delete(ctx context.Context, record *v1.Secret) error
}

// SecretRecords is the RecordStore of a cluster that is not hardened. Its records are Secrets in kube-system.
type SecretRecords struct{ API corev1.SecretsGetter }

// List implements RecordStore.
func (s SecretRecords) List(ctx context.Context) ([]v1.Secret, error) {
	list, err := s.API.Secrets(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{FieldSelector: "type=" + secretType})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Items, func(s v1.Secret) bool { return !strings.HasPrefix(s.Name, secretPrefix) }), nil
}

// Create implements RecordStore.
func (s SecretRecords) Create(ctx context.Context, record *v1.Secret) (*v1.Secret, error) {
	return s.API.Secrets(metav1.NamespaceSystem).Create(ctx, record, metav1.CreateOptions{})
}

// Update implements RecordStore.
func (s SecretRecords) Update(ctx context.Context, record *v1.Secret) (*v1.Secret, error) {
	return s.API.Secrets(metav1.NamespaceSystem).Update(ctx, record, metav1.UpdateOptions{})
}

// Delete implements RecordStore.
func (s SecretRecords) Delete(ctx context.Context, record *v1.Secret) error {
	return s.API.Secrets(metav1.NamespaceSystem).Delete(ctx, record.Name, *metav1.NewRVDeletionPrecondition(record.ResourceVersion))
}

func (a Applier) recordStore() RecordStore {
	if a.Store != nil {
		return a.Store
	}
	return SecretRecords{a.Kube.CoreV1()}
}

func (t *ManifestWatcher) recordStore() RecordStore {
	if t.Store != nil {
		return t.Store
	}
	return SecretRecords{t.API}
}
