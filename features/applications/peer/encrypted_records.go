package peer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/internal/records"
)

// recordsPrefix and the name that a record would have as a Secret form its key in a hardened cluster.
const recordsPrefix = "/tripod/applications/"

// storedRecord has the parts of a record's Secret that package applications uses.
type storedRecord struct {
	Annotations map[string]string `json:"annotations,omitempty"`
	Data        map[string][]byte `json:"data"`
}

// encryptedRecords is the applications.RecordStore of a hardened cluster. The local store must be current.
type encryptedRecords struct{ store *secretstore.Store }

func (e encryptedRecords) List(context.Context) ([]v1.Secret, error) {
	stored, err := secretstore.List[storedRecord](e.store, recordsPrefix)
	var all []v1.Secret
	for version, r := range stored {
		all = append(all, v1.Secret{Data: r.Data, ObjectMeta: metav1.ObjectMeta{
			Name: strings.TrimPrefix(version.Key, recordsPrefix), ResourceVersion: strconv.FormatInt(version.Revision, 10), Annotations: r.Annotations,
		}})
	}
	return all, err
}

// Create is an update of revision 0, which succeeds only if the key does not exist.
func (e encryptedRecords) Create(ctx context.Context, record *v1.Secret) (*v1.Secret, error) {
	created := *record
	created.ResourceVersion = "0"
	return e.Update(ctx, &created)
}

func (e encryptedRecords) Update(ctx context.Context, record *v1.Secret) (*v1.Secret, error) {
	revision, err := e.write(ctx, record, storedRecord{record.Annotations, record.Data})
	if err != nil {
		return nil, err
	}
	updated := *record
	updated.ResourceVersion = strconv.FormatInt(revision, 10)
	return &updated, nil
}

func (e encryptedRecords) Delete(ctx context.Context, record *v1.Secret) error {
	if current, err := e.store.Records.Get(recordsPrefix+record.Name, nil); err != nil || current.Revision == 0 {
		return err
	}
	_, err := e.write(ctx, record, nil)
	return err
}

func (e encryptedRecords) write(ctx context.Context, record *v1.Secret, value any) (int64, error) {
	version, err := versionOf(recordsPrefix, record)
	if err != nil {
		return 0, err
	}
	revision, err := e.store.Write(ctx, map[string]any{version.Key: value}, version)
	if errors.Is(err, records.ErrChanged) {
		err = apierrors.NewConflict(schema.GroupResource{Resource: "applications"}, record.Name, err)
	}
	return revision, err
}

// versionOf returns the key and the revision that a record has under a prefix.
func versionOf(prefix string, record *v1.Secret) (records.Version, error) {
	revision, err := strconv.ParseInt(record.ResourceVersion, 10, 64)
	if err != nil {
		return records.Version{}, fmt.Errorf("parse the resource version of %s: %w", record.Name, err)
	}
	return records.Version{Key: prefix + record.Name, Revision: revision}, nil
}
